# A job of Sidekiq. The worker loads this file. As a program, it adds a job for each line of standard input,
# which contains a number and a delay in seconds, and prints `ok` or the error.

require "sidekiq"

FOLDER = ENV.fetch("FOLDER") # REDIS_URL has the address
Sidekiq.configure_server { |config| config.options[:average_scheduled_poll_interval] = 1 }

class Job
  include Sidekiq::Worker

  # Like `run_job` in work.py.
  def perform(number)
    line = "#{number} #{Process.clock_gettime(Process::CLOCK_MONOTONIC)}\n"
    File.write(File.join(FOLDER, "executed"), line, mode: "a")
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  while (line = $stdin.gets)
    number, delay = line.split
    begin
      delay.to_f > 0 ? Job.perform_in(delay.to_f, number.to_i) : Job.perform_async(number.to_i)
      puts "ok"
    rescue StandardError => error
      puts "#{error.class}: #{error.message}"
    end
  end
end
