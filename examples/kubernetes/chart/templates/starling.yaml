{{- $name := .Release.Name }}
{{- $replicas := int .Values.replicas }}
{{- if not (has $replicas (list 1 3 5 7)) }}
{{- fail "replicas must be 1, 3, 5 or 7: a cluster with one node more survives no more losses" }}
{{- end }}
{{- $zoneFrom := default "pod" .Values.zoneFrom }}
{{- if not (has $zoneFrom (list "pod" "node")) }}
{{- fail "zoneFrom must be pod or node" }}
{{- end }}
{{- $readsNode := eq $zoneFrom "node" }}
{{- $account := default (ternary $name "" $readsNode) .Values.serviceAccountName }}
{{- $startupSeconds := int (default 1800 .Values.startupSeconds) }}
{{- if lt $startupSeconds 1 }}
{{- fail "startupSeconds must be a positive number of seconds, such as 1800" }}
{{- end }}
{{- $image := printf "%s:%v" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) }}
{{- $labels := dict "app.kubernetes.io/name" "starling" "app.kubernetes.io/instance" $name | toJson }}
{{- $secret := default (printf "%s-secret" $name) .Values.secretName }}
{{- $expect := list }}
{{- range $i := until $replicas }}
{{- $expect = append $expect (printf "%s-%d=%s-%d.%s-nodes:7001" $name $i $name $i $name) }}
{{- end }}
{{- /* Each form in which DNS finds the service, and the pod itself. Kubernetes fills in the pod's name. */}}
{{- $names := list }}
{{- $namespace := .Release.Namespace }}
{{- $domain := default "cluster.local" .Values.clusterDomain }}
{{- range $host := list $name (printf "$(STARLING_NODE_ID).%s-nodes" $name) }}
{{- $inNamespace := printf "%s.%s" $host $namespace }}
{{- $names = concat $names (list $host $inNamespace (printf "%s.svc" $inNamespace) (printf "%s.svc.%s" $inNamespace $domain)) }}
{{- end }}
{{- $settings := default dict .Values.settings | deepCopy }}
{{- /* If all pods start at once, none has the address that the others remember. */}}
{{- $settings = merge $settings (dict "STARLING_CLUSTER_SEEDS" (printf "%s-nodes:7002" $name)) }}
{{- $usualPorts := dict "s3" 9000 "hkp" 11371 "consul" 8500 "dns" 8600 "postgres" 5432 "redis" 6379 }}
{{- range $gateway, $isOn := .Values.gateways }}
{{- if not (and (hasKey $usualPorts $gateway) (kindIs "bool" $isOn)) }}
{{- fail (printf "gateways.%s: the gateways are s3, hkp, consul, dns, postgres and redis, and each is true or false" $gateway) }}
{{- end }}
{{- if $isOn }}
{{- $settings = merge $settings (dict (printf "STARLING_%s_BIND" (upper $gateway)) (printf "0.0.0.0:%d" (get $usualPorts $gateway))) }}
{{- end }}
{{- end }}
{{- with get $settings "STARLING_CLIENT_NAMES" }}
{{- $names = append $names . }}
{{- end }}
{{- $gateways := list }}
{{- range $gateway := list "s3" "consul" "dns" "postgres" "redis" "hkp" }}
{{- with get $settings (printf "STARLING_%s_BIND" (upper $gateway)) | toString | regexFind ":[0-9]+$" | trimPrefix ":" }}
{{- $gateways = append $gateways (dict "name" $gateway "port" . "protocol" "TCP") }}
{{- if eq $gateway "dns" }}
{{- $gateways = append $gateways (dict "name" "dns-udp" "port" . "protocol" "UDP") }}
{{- end }}
{{- end }}
{{- end }}
{{- $balancer := default dict .Values.loadBalancer }}
{{- $published := list }}
{{- if $balancer.publish }}
{{- /* Named among the variables, so that no entry of settingsFrom, which the chart can't read, opens the published ports. */}}
{{- $settings = merge $settings (dict "STARLING_SECURITY_CLIENTS" "tokens") }}
{{- range $wanted := uniq $balancer.publish }}
{{- $before := len $published }}
{{- range prepend $gateways (dict "name" "client" "port" 7001 "protocol" "TCP") }}
{{- if eq (trimSuffix "-udp" .name) $wanted }}
{{- $published = append $published . }}
{{- end }}
{{- end }}
{{- if eq (len $published) $before }}
{{- fail (printf "loadBalancer.publish: %s is neither client nor a gateway that is on (see gateways)" $wanted) }}
{{- end }}
{{- $isOpenKeyServer := and (eq $wanted "hkp") (ne (get $settings "STARLING_HKP_WITHOUT_TOKEN") "nothing") }}
{{- $isOpen := or (eq $wanted "dns") $isOpenKeyServer (ne $settings.STARLING_SECURITY_CLIENTS "tokens") }}
{{- if and $isOpen (not $balancer.sourceRanges) }}
{{- fail (printf "loadBalancer.publish: %s answers without a token, so name who may connect in loadBalancer.sourceRanges (0.0.0.0/0 for everybody)" $wanted) }}
{{- end }}
{{- end }}
{{- end }}
{{- if not .Values.secretName }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $secret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  labels: {{ $labels }}
  annotations: { helm.sh/resource-policy: keep }
data:
  # Made once: with a new secret, a node that lost its disk would not get in again.
  secret: {{ if $old }}{{ $old.data.secret }}{{ else }}{{ randAlphaNum 64 | b64enc }}{{ end }}
---
{{- end }}
{{- if $readsNode }}
{{- if not .Values.serviceAccountName }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  labels: {{ $labels }}
---
{{- end }}
{{- $role := printf "starling:%s:%s" $namespace $name }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ quote $role }}
  labels: {{ $labels }}
rules:
  - { apiGroups: [""], resources: [nodes], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ quote $role }}
  labels: {{ $labels }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }} }
subjects:
  - { kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote $namespace }} }
---
{{- end }}
# For clients: the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  {{- if get $settings "STARLING_REDIS_BIND" }}
  # A Redis client expects each of its connections to see what the others have written.
  sessionAffinity: ClientIP
  # The longest time that Kubernetes allows. Its default is three hours.
  sessionAffinityConfig: { clientIP: { timeoutSeconds: 86400 } }
  {{- end }}
  ports:
    - { name: client, port: 7001, targetPort: client }
    {{- range $gateways }}
    - { name: {{ .name }}, port: {{ .port }}, protocol: {{ .protocol }} }
    {{- end }}
---
{{- if $published }}
{{- $annotations := default dict $balancer.annotations | deepCopy }}
{{- $affinity := default "auto" $balancer.affinity }}
{{- if not (has $affinity (list "auto" "service" "aws" "none")) }}
{{- fail "loadBalancer.affinity must be auto, service, aws or none" }}
{{- end }}
{{- /* A service belongs to the node at which it registered, and the connections of a Redis client must see each other's writes. */}}
{{- if not (or (has "consul" $balancer.publish) (has "redis" $balancer.publish)) }}
{{- $affinity = "none" }}
{{- else if eq $affinity "auto" }}
{{- $affinity = ternary "aws" "service" (contains "-eks-" .Capabilities.KubeVersion.Version) }}
{{- end }}
{{- if eq $affinity "aws" }}
{{- /* The built-in controller of EKS refuses sessionAffinity, and has no substitute. This type leaves the service to one that has. */}}
{{- $annotations = merge $annotations (dict "service.beta.kubernetes.io/aws-load-balancer-type" "external") }}
{{- $key := "service.beta.kubernetes.io/aws-load-balancer-target-group-attributes" }}
{{- $attributes := get $annotations $key }}
{{- if not (contains "stickiness.enabled" $attributes) }}
{{- $_ := set $annotations $key (list $attributes "stickiness.enabled=true,stickiness.type=source_ip" | compact | join ",") }}
{{- end }}
{{- end }}
# For clients outside of Kubernetes.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-public
  labels: {{ $labels }}
  annotations: {{ toJson $annotations }}
spec:
  type: LoadBalancer
  # Keeps the clients' addresses, by which dns.networks, limits and the audit log go.
  externalTrafficPolicy: Local
  {{- if eq $affinity "service" }}
  sessionAffinity: ClientIP
  # The longest time that Kubernetes allows. Its default is three hours.
  sessionAffinityConfig: { clientIP: { timeoutSeconds: 86400 } }
  {{- end }}
  {{- with $balancer.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{ $labels }}
  ports:
    {{- range $published }}
    - { name: {{ .name }}, port: {{ .port }}, protocol: {{ .protocol }} }
    {{- end }}
---
{{- end }}
# For the nodes: they look for each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - { name: client, port: 7001 }
    - { name: gossip, port: 7002, protocol: UDP }
    - { name: gossip-tcp, port: 7002 }
    - { name: peer, port: 7003 }
    {{- range $gateways }}
    - { name: {{ .name }}, port: {{ .port }}, protocol: {{ .protocol }} }
    {{- end }}
---
{{- if gt $replicas 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ $labels }} }
---
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ $replicas }}
  # The first start needs all nodes at once.
  podManagementPolicy: Parallel
  # A node that is ready again still fetches what it missed.
  minReadySeconds: 10
  selector: { matchLabels: {{ $labels }} }
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      terminationGracePeriodSeconds: 60
      {{- with $account }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: {{ $labels }} }
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: {{ $labels }} }
      {{- if $readsNode }}
      initContainers:
        - name: zone
          image: {{ quote $image }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [node, --eval, {{ .Files.Get "files/read-zone.cjs" | toJson }}]
          args:
            - https://kubernetes.default.svc/api/v1/nodes/$(NODE_NAME)
            - /var/run/secrets/kubernetes.io/serviceaccount/token
            - /zone/node.toml
          env:
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: NODE_EXTRA_CA_CERTS, value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt }
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: zone, mountPath: /zone }
      {{- end }}
      containers:
        - name: starling
          image: {{ quote $image }}
          {{- if $readsNode }}
          args: [node, --config, /zone/node.toml]
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          env:
            - { name: STARLING_NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: STARLING_NODE_REGION, value: {{ quote .Values.region }} }
            {{- if not (or $readsNode (hasKey $settings "STARLING_NODE_ZONE")) }}
            - { name: STARLING_NODE_ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            {{- end }}
            - { name: STARLING_CLUSTER_NAME, value: {{ quote $name }} }
            - { name: STARLING_CLUSTER_SECRET_FILE, value: /secret/secret }
            - { name: STARLING_CLUSTER_EXPECT, value: {{ join "," $expect | quote }} }
            - { name: STARLING_GOSSIP_LABEL, value: {{ quote $name }} }
            # The names by which clients may address the nodes.
            - { name: STARLING_CLIENT_NAMES, value: {{ join "," $names | quote }} }
            {{- range $key, $value := omit $settings "STARLING_CLIENT_NAMES" }}
            {{- /* Numbers of a values file are floats, and `quote` alone would write 2000000 as 2e+06. */}}
            - { name: {{ $key }}, value: {{ kindIs "float64" $value | ternary (toJson $value) $value | quote }} }
            {{- end }}
          {{- with .Values.settingsFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - { name: client, containerPort: 7001 }
            - { name: gossip, containerPort: 7002, protocol: UDP }
            - { name: gossip-tcp, containerPort: 7002 }
            - { name: peer, containerPort: 7003 }
            {{- range $gateways }}
            - { name: {{ .name }}, containerPort: {{ .port }}, protocol: {{ .protocol }} }
            {{- end }}
          # The port opens after the store, which can take minutes. The other probes wait for this one.
          startupProbe: { tcpSocket: { port: client }, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: {{ div (add $startupSeconds 4) 5 }} }
          # A node without a cluster answers HTTP, so its port is all that can be asked until it has one.
          livenessProbe: { tcpSocket: { port: client }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /health/ready, port: client, scheme: HTTPS }, periodSeconds: 5, timeoutSeconds: 3 }
          # Balancers see that the pod stops before its node does.
          lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secret, mountPath: /secret, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- if $readsNode }}
            - { name: zone, mountPath: /zone, readOnly: true }
            {{- end }}
      volumes:
        - { name: secret, secret: { secretName: {{ $secret }}, defaultMode: 0440 } }
        - { name: tmp, emptyDir: {} }
        {{- if $readsNode }}
        - { name: zone, emptyDir: {} }
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage.size }} } }
