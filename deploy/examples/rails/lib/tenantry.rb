# frozen_string_literal: true

require "openssl"
require "redis"
require "uri"

# Asks for decisions over the Redis protocol. TENANTRY_URL names the nodes, separated by commas.
module Tenantry
  # The answer is no.
  class Denied < StandardError
    attr_reader :reasons

    def initialize(reasons)
      @reasons = reasons
      super(reasons.join(", "))
    end
  end

  # No tenant can have this name.
  class InvalidTenant < StandardError; end

  # There is no decision, so the user may or may not have the right.
  class Unavailable < StandardError; end

  # An attempt waits for 2 s, and none begins after 3 s. So a decision takes at most 5 s.
  OPTIONS = { connect_timeout: 1, timeout: 2, reconnect_attempts: 0 }.freeze
  LAST_ATTEMPT = 3
  BROKEN = [Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError, IOError].freeze

  # Asks one node after the other, until an answer counts.
  class Question
    def initialize(command)
      @command = command
      @queue = Nodes.in_order
      @asked = []
      @needs_fresh = false
      @problems = []
    end

    # Returns the first answer that counts.
    def answer
      started = now
      while @queue.any? && now - started < LAST_ATTEMPT
        url = @queue.shift
        @asked << url
        answer = ask(url)
        next unless answer

        (@asked - [url]).each { |worse| Nodes.avoid(worse) }
        return answer
      end
      raise Unavailable, @problems.uniq.join("; ")
    end

    private

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

    # Returns the node's answer if it counts, and otherwise nil.
    def ask(url)
      answer = parse(Nodes.connection(url).call(*@command))
      return refuse("the reply is not a decision; check TENANTRY_URL") unless answer

      freshness = answer["freshness"]
      !@needs_fresh || freshness == "fresh" ? answer : refuse("the answer is #{freshness}")
    rescue Redis::CommandError => e
      raise InvalidTenant, e.message if e.message.start_with?("ERR tenant:")
      raise Unavailable, e.message if e.message.start_with?("THROTTLED")

      # This node may know of a change that the others have missed.
      @needs_fresh = true
      refuse(e.message)
    rescue *BROKEN => e
      requeue(url, e)
      refuse(e.message)
    end

    # Each node gets a second attempt. One that has restarted only needs a new connection. A silent
    # one may be slow or frozen, so the others go first.
    def requeue(url, error)
      return Nodes.avoid(url) if @asked.count(url) > 1
      return @queue.unshift(url) if error.is_a?(Redis::ConnectionError)

      Nodes.avoid(url)
      @queue.push(url)
    end

    def parse(reply)
      reply = Hash[*reply] if reply.is_a?(Array) && reply.size.even?
      return unless reply.is_a?(Hash) && reply["reasons"].is_a?(Array)

      # In RESP2, a no is 0, which is true in Ruby. A bare "if" would let everybody in.
      reply.merge("allowed" => [1, true].include?(reply["allowed"]))
    end

    def refuse(problem)
      @problems << problem
      nil
    end
  end

  # The nodes, and the connections to them.
  module Nodes
    # The URLs that failed, the latest last. Threads share the array, so it never changes in place.
    @avoided = [].freeze

    class << self
      # A node that failed stays behind the others until they fail, so requests do not wait for it.
      def in_order
        setting = ENV.fetch("TENANTRY_URL", "redis://127.0.0.1:7379")
        urls = setting.strip.split(%r{\s*,\s*(?=\w+://)}) # a token may contain a comma too
        raise Unavailable, "TENANTRY_URL is empty" if urls.empty?

        urls.each { |url| connection(url) } # finds a wrong URL before an outage does
        avoided = @avoided
        (urls - avoided) | (avoided & urls)
      end

      def avoid(url)
        @avoided = (@avoided - [url] + [url]).freeze
      end

      # Each thread has its own connection, so none waits behind another. So has each process: after
      # a fork, two on one socket would get each other's answers. The gem closes a connection after
      # a timeout, so a late reply reaches nobody.
      def connection(url)
        Thread.current[:tenantry] ||= {}
        Thread.current[:tenantry][[Process.pid, url]] ||= Redis.new(url:, **OPTIONS)
      rescue URI::InvalidURIError, ArgumentError
        # The error quotes the URL with its token, so it must not reach the log.
        raise Unavailable, "TENANTRY_URL must be redis://HOST:PORT,redis://HOST:PORT", cause: nil
      end
    end
  end

  # Returns only after a yes. Otherwise it raises. With current, the answer shows every earlier
  # change.
  def self.authorize!(tenant, operation, user, current: false)
    # Without to_s, the client would spread an array over several arguments.
    command = ["TENANTRY.AUTHORIZE", tenant.to_s, operation.to_s, user.to_s]
    command << "CURRENT" if current
    answer = Question.new(command).answer
    raise Denied, answer["reasons"] unless answer["allowed"]
  end
end
