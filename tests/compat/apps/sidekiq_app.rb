# A Sidekiq job for `sidekiq -r`, and its producer when run as a program. Sidekiq reads REDIS_URL.

require "sidekiq"

QUEUE = ENV.fetch("APPS_QUEUE")
INTERVAL_S = 0.1
$stdout.sync = true

options = ENV.fetch("APPS_SETTINGS") == "timeouts" ? {network_timeout: 2} : {}
Sidekiq.configure_client { |config| config.redis = options }
Sidekiq.configure_server do |config|
  config.redis = options
  config.options[:queues] = [QUEUE]
end

# Appends a job number to a file in the working directory, where `run` reads it.
def record(name, number)
  File.write(name, "#{number}\n", mode: "a")
end

class NumberedJob
  include Sidekiq::Job
  sidekiq_options queue: QUEUE

  def perform(number)
    record("done", number)
  end
end

unless Sidekiq.server?
  (0..).each do |number|
    begin
      NumberedJob.perform_async(number)
    rescue StandardError => error
      warn "job #{number}: #{error.inspect}"
      record("errors", number)
    else
      record("acknowledged", number)
    end
    sleep INTERVAL_S
  end
end
