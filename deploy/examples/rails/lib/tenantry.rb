# frozen_string_literal: true

require "openssl"
require "redis"

# Asks the node at TENANTRY_URL for decisions, over the Redis protocol.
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

  # The second attempt replaces a connection that a stopping node has closed. A frozen node takes
  # both, which is 5 s.
  OPTIONS = { connect_timeout: 1, timeout: 2.5, reconnect_attempts: 1 }.freeze

  class << self
    # Returns only after a yes that is not stale. Otherwise it raises.
    def authorize!(tenant, operation, user)
      answer = ask(tenant, operation, user)
      # In RESP2, a no is 0, which is true in Ruby. A bare "if" would let everybody in.
      raise Denied, answer["reasons"] unless [1, true].include?(answer["allowed"])
      return if %w[fresh provisional].include?(answer["freshness"])

      raise Unavailable, "the yes is stale"
    end

    private

    def ask(tenant, operation, user)
      # Without to_s, the client would spread an array over several arguments.
      reply = connection.call("TENANTRY.AUTHORIZE", tenant.to_s, operation.to_s, user.to_s)
      reply = Hash[*reply] if reply.is_a?(Array) && reply.size.even?
      return reply if reply.is_a?(Hash) && reply["reasons"].is_a?(Array)

      raise Unavailable, "the reply is not a decision; check TENANTRY_URL"
    rescue Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError, IOError => e
      raise InvalidTenant, e.message if e.message.start_with?("ERR tenant:")

      raise Unavailable, e.message
    end

    # Each thread has its own connection, so none waits behind another. So has each process: after
    # a fork, two on one socket would get each other's answers.
    def connection
      url = ENV.fetch("TENANTRY_URL", "redis://127.0.0.1:7379")
      Thread.current[:tenantry] ||= {}
      Thread.current[:tenantry][[Process.pid, url]] ||= Redis.new(url:, **OPTIONS)
    end
  end
end
