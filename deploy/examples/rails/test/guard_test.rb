# frozen_string_literal: true

require "test_helper"
require "minitest/mock"

class GuardTest < RequestTestCase
  teardown { @node&.stop }

  test "without a login" do
    post "/#{organizations(:acme).id}/docs"
    assert_response :unauthorized
  end

  test "with an invalid tenant" do
    write_as :ann, "a:b"
    assert_response :bad_request
  end

  test "with a dead node" do
    connect_to_own_node
    @node.stop
    write_as :ann
    assert_response :service_unavailable
  end

  test "a restart between two requests fails neither" do
    connect_to_own_node
    @node.stop
    @node = TenantryNode.new(port: URI(@node.url).port)
    write_as :ann
    assert_response :created
  end

  test "the late yes of a frozen node reaches nobody" do
    connect_to_own_node
    Process.kill("STOP", @node.pid)
    write_as :ann
    assert_response :service_unavailable
    Process.kill("CONT", @node.pid)
    write_as :bob
    assert_denied "operation_not_permitted"
  end

  test "with a node that cannot read the database" do
    Membership.connection.execute("lock table memberships")
    write_as :ann
    assert_response :service_unavailable
  end

  test "with replies that tenantry dev does not give" do
    {
      ["allowed", 1, "reasons", [], "freshness", "provisional"] => :created,
      ["allowed", 1, "reasons", [], "freshness", "stale"] => :service_unavailable,
      { "allowed" => true, "reasons" => [], "freshness" => "fresh" } => :created,
      { "allowed" => false, "reasons" => [], "freshness" => "fresh" } => :forbidden,
      ["allowed"] => :service_unavailable,
      "OK" => :service_unavailable,
      nil => :service_unavailable
    }.each do |reply, status|
      Tenantry.stub(:connection, -> { proc { reply } }) { write_as :ann }
      assert_response status, reply.inspect
    end
  end

  test "after a fork, each process and thread gets its own answers" do
    question = [organizations(:acme).id, "docs.write"]
    ann, bob = users(:ann, :bob).map(&:id)
    assert_equal 100, count_yeses(*question, ann) # opens the connection
    child = fork do
      exit!(count_yeses(*question, bob).zero?)
    ensure
      exit!(false)
    end
    thread = Thread.new { count_yeses(*question, bob) }
    assert_equal 100, count_yeses(*question, ann)
    assert_equal 0, thread.value
    assert_predicate Process.wait2(child).last, :success?
  end

  private

  def connect_to_own_node
    @node = TenantryNode.new
    ENV["TENANTRY_URL"] = @node.url
    write_as :ann
    assert_response :created
  end

  def count_yeses(*question)
    100.times.count do
      Tenantry.authorize!(*question)
      true
    rescue Tenantry::Denied
      false
    end
  end
end
