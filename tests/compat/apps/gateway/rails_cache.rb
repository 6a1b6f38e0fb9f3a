# Uses each method of Rails' RedisCacheStore on keys in many slots. It empties the database.

# Active Support asks RubyGems for the version of redis, which is only on the load path here.
def gem(*) = true

require "logger"
require "active_support"
require "active_support/cache"
require "active_support/cache/redis_cache_store"

# By default, the store takes an error for a miss.
def store(**options)
  ActiveSupport::Cache::RedisCacheStore.new(
    url: ENV.fetch("REDIS_URL"), read_timeout: 20, write_timeout: 20,
    error_handler: ->(exception:, **) { raise exception }, **options
  )
end

def expect(found, expected)
  raise "found #{found.inspect}, expected #{expected.inspect}" unless found == expected
end

cache, other = store, store(namespace: "other")
pages = (10...50).to_h { |number| ["page/#{number}", { views: number }] }
names = pages.keys

cache.write_multi(pages)
other.write_multi(pages, expires_in: 600)
[cache, other].each { |one| expect one.read_multi(*names, "missing"), pages }
made = { "new/1" => "NEW/1", "new/2" => "NEW/2" }
expect cache.fetch_multi(*names, *made.keys, &:upcase), pages.merge(made)
expect cache.read_multi(*made.keys), made
expect [cache.increment("count", 5, expires_in: 600), cache.decrement("count")], [5, 4]

expect cache.delete_multi(names.first(10)), 10
cache.delete_matched("page/[23]*")
expect cache.read_multi(*names).keys, names.last(10)
expect other.read_multi(*names), pages

# With a namespace it scans, and without one it flushes.
other.clear
expect [other.read_multi(*names), cache.redis.dbsize], [{}, 13]
cache.clear
expect cache.redis.dbsize, 0
puts "passed"
