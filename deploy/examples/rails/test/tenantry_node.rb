# frozen_string_literal: true

require "tempfile"
require "tenantry/command"

# A "tenantry dev" on the database of this process. Each parallel worker has its own database, so
# it needs its own node.
class TenantryNode
  attr_reader :pid, :url

  # Starts the worker's node at the first call, and points the guard at it.
  def self.use
    @node ||= new
    ENV["TENANTRY_URL"] = @node.url
  end

  def self.stop
    @node&.stop
  end

  # With port 0, the system chooses, so workers never collide.
  def initialize(port: 0)
    env = { "TENANTRY_LISTEN_RPC" => ":0", "TENANTRY_LISTEN_ADMIN" => ":0",
            "TENANTRY_LISTEN_RESP" => ":#{port}" }
    @log = Tempfile.new("tenantry")
    decisions = [Rails.root.join("log/tenantry.log").to_s, "a"]
    @pid = spawn(*Tenantry::Command.build("dev", env:), out: decisions, err: @log.path)
    @process = Process.detach(@pid)
    @url = await_url
  end

  def stop
    Process.kill("KILL", pid) if @process.alive?
    @process.join
  end

  private

  def await_url
    1200.times do
      address = File.read(@log.path)[/Redis.*(127\.0\.0\.1:\d+)\s/, 1]
      return "redis://#{address}" if address
      break if @process.join(0.05)
    end
    stop
    raise "tenantry dev did not start:\n#{File.read(@log.path)}"
  end
end
