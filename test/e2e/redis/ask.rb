# ruby ask.rb LIBRARY PORT: uses a library as an application would, and prints its version and results as JSON.
require "json"
require "active_support"
require "active_support/cache"

LIBRARY, PORT = ARGV

# By default, Rails treats each error as a cache miss, and gives up after a second, which a busy machine can exceed.
def cache_store
  ActiveSupport::Cache.lookup_store(
    :redis_cache_store,
    url: "redis://127.0.0.1:#{PORT}", read_timeout: 60, write_timeout: 60, error_handler: ->(exception:, **) { raise exception }
  )
end

def rails_cache
  cache = cache_store
  got = {}
  page = Random.new(1).bytes(100_000)
  cache.fetch("user") { { name: "Zoë", cart: ["tea"] } }
  cache.write("page", page)
  got[:values] = [cache.fetch("user") { "a miss" }, cache.read("page") == page]
  cache.write_multi({ "a" => 1, "b" => "two" })
  got[:many] = cache.read_multi("a", "absent", "b").values_at("a", "absent", "b")
  got[:add] = [*%w[ada bob].map { |name| cache.write("owner", name, unless_exist: true) }, cache.read("owner")]
  cache.write("visits", 5, raw: true)
  got[:count] = [cache.increment("visits", 3, expires_in: 600), cache.decrement("visits")]
  got[:count] += [cache.read("visits", raw: true).to_i, cache.redis.ttl("visits").positive?]
  got[:delete] = [cache.delete("a") == 1, cache.delete("a") == 1, cache.exist?("a")]
  # Rails compares the time by itself too, so ask the server.
  cache.write("brief", 1, expires_in: 0.2)
  sleep 0.05 while cache.redis.exists?("brief")
  got[:expiry] = [cache.read("brief"), cache.read("b")]
  cache.write_multi({ "view/1" => 1, "view/2" => 2, "other" => 3 })
  cache.delete_matched("view/*")
  got[:patterns] = %w[view/1 view/2 other].map { |key| cache.read(key) }
  cache.clear
  got[:clear] = [cache.read("user"), cache.read("b")]
  [ActiveSupport::VERSION::STRING, got]
end

def rack_attack
  require "rack"
  require "rack/attack"
  require "rack/attack/version"
  # Periods begin at multiples of their length, so a short one could end during a run.
  period = 365 * 86_400
  Rack::Attack.throttle("pages", limit: 3, period: period) { |request| request.ip if request.path == "/" }
  Rack::Attack.blocklist("probes") do |request|
    Rack::Attack::Fail2Ban.filter(request.ip, maxretry: 2, findtime: period, bantime: 600) { request.path == "/admin" }
  end
  browser = Rack::MockRequest.new(Rack::Attack.new(->(_) { [200, {}, ["hello"]] }))
  visit = ->(path, client) { browser.get(path, "REMOTE_ADDR" => "192.0.2.#{client}").status }
  throttle = ->(client) { [*Array.new(4) { visit.call("/", client) }, visit.call("/", client + 1)] }

  got = {}
  Rack::Attack.cache.store = cache_store
  got[:throttleInRails] = throttle.call(1)
  Rack::Attack.cache.store = Redis.new(url: "redis://127.0.0.1:#{PORT}")
  got[:throttle] = throttle.call(3)
  got[:ban] = %w[/admin / /admin /].map { |path| visit.call(path, 5) }
  Rack::Attack.reset!
  got[:reset] = [visit.call("/", 3), visit.call("/", 5)]
  [Rack::Attack::VERSION, got]
end

version, got = send(LIBRARY)
puts JSON.generate(version: version, got: got)
