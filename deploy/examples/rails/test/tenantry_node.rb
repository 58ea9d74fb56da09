# frozen_string_literal: true

require "tempfile"
require "tenantry/command"

# A "tenantry dev" on the database of this process. Each parallel worker has its own database, so
# it needs its own node. ActiveRecord connects through that node, which so sees each test's
# transaction.
class TenantryNode
  attr_reader :pid, :url

  # Starts the worker's node at the first call, and points ActiveRecord and the guard at it.
  def self.use
    @node ||= new.tap(&:connect_active_record)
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
    command = Tenantry::Command.build("dev", "--database-proxy", "127.0.0.1:0", env:)
    @pid = spawn(*command, out: decisions, err: @log.path)
    @process = Process.detach(@pid)
    @url = await_url
  end

  def connect_active_record
    port = File.read(@log.path)[/database proxy +127\.0\.0\.1:(\d+)/, 1]
    config = ActiveRecord::Base.connection_db_config.configuration_hash.except(:hostaddr)
    ActiveRecord::Base.establish_connection(config.merge(host: "127.0.0.1", port:))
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
