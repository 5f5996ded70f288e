#!/bin/sh
# Runs nginx in front of $NODES. A container has another address after each start, and nginx looks addresses up only when it reads its
# configuration.
configured() { nginx -c /nginx.conf "$@"; }
# server NAME BIND [DIRECTIVES [udp]]: prints nothing for a gateway that is off.
server() {
  [ -n "$2" ] || return 0
  echo "upstream $1 {"
  spare=
  for address in $addresses; do
    echo "  server $address:${2##*:} max_fails=1 fail_timeout=5s $spare;"
    # These clients stay with the first node while it runs. A service belongs to the node and the region at which it registered, and a
    # Redis client expects each of its connections to see what the others have written.
    case $1 in consul | dns* | redis) spare=backup ;; esac
  done
  echo "}"
  echo "server { listen ${2##*:} $4; proxy_pass $1; $3 }"
}
servers() {
  addresses=$(for node in $NODES; do getent hosts "$node" | sed 's/ .*//'; done)
  [ -n "$addresses" ] || return 0
  # These pass through as they are, so clients of TLS see the nodes' own certificates.
  server api 7001
  server postgres "$STARLING_POSTGRES_BIND"
  server redis "$STARLING_REDIS_BIND"
  server dns "$STARLING_DNS_BIND"
  server dns_udp "$STARLING_DNS_BIND" "proxy_responses 1; proxy_timeout 5s;" udp
  # These take plain HTTP, and nginx speaks TLS to the nodes once ./start has written their authority. A new one causes a reload.
  [ -s /authority.crt ] || return 0
  echo "# $(cksum /authority.crt)"
  server s3 "$STARLING_S3_BIND" "proxy_ssl on;"
  server hkp "$STARLING_HKP_BIND" "proxy_ssl on;"
  server consul "$STARLING_CONSUL_BIND" "proxy_ssl on;"
}
# The image of nginx is stopped with QUIT, and a container's first process ignores each signal that it doesn't trap.
trap 'configured -s quit; exit 0' QUIT TERM INT
known=
while :; do
  now=$(servers)
  if [ -n "$now" ] && [ "$now" != "$known" ]; then
    echo "$now" > /tmp/servers.conf
    if [ -n "$known" ]; then configured -s reload; else configured; fi && known=$now
  fi
  sleep 1 & wait $!
done
