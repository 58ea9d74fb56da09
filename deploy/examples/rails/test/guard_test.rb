# frozen_string_literal: true

require "test_helper"
require "minitest/mock"
require_relative "fake_node"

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
    Membership.connection.rename_column :memberships, :role, :title
    write_as :ann
    assert_response :service_unavailable
    assert_predicate Membership, :exists? # the test's transaction is unharmed
  end

  test "with replies of RESP3" do
    { true => :created, false => :forbidden }.each do |allowed, status|
      reply = { "allowed" => allowed, "reasons" => [], "freshness" => "fresh" }
      Tenantry::Nodes.stub(:connection, ->(_url) { proc { reply } }) { write_as :ann }
      assert_response status
    end
  end

  test "a wrong TENANTRY_URL is named, and its token is not" do
    ["", "127.0.0.1:1", "localhost:1", "redis://:secret@127.0.0.1:1,127.0.0.1:2",
     "#{ENV.fetch('TENANTRY_URL')},http://127.0.0.1:2"].each do |url|
      ENV["TENANTRY_URL"] = url
      error = assert_raises(Tenantry::Unavailable) { Tenantry.authorize!(1, "docs.write", 1) }
      assert_includes error.message, "TENANTRY_URL"
      assert_not_includes error.full_message, "secret"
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

# Two real nodes, of which the first one fails.
class FailoverTest < RequestTestCase
  setup do
    @nodes = [TenantryNode.new, TenantryNode.new]
    ENV["TENANTRY_URL"] = @nodes.map(&:url).join(",")
    @first, @second = @nodes.sort_by { |one| Tenantry::Nodes.in_order.index(one.url) }
    assert_decisions
  end

  teardown { @nodes&.each(&:stop) }

  %w[TERM KILL STOP].each do |signal|
    test "no decision is lost after SIG#{signal}" do
      Process.kill(signal, @first.pid)
      20.times { assert_decisions }
    end
  end

  test "the guard returns to a node when the other one fails" do
    Process.kill("STOP", @first.pid)
    assert_decisions
    Process.kill("CONT", @first.pid)
    @second.stop
    assert_decisions
  end

  private

  # The viewer goes first, so that a late reply would be the editor's next answer.
  def assert_decisions
    write_as :bob
    assert_denied "operation_not_permitted"
    write_as :ann
    assert_response :created
  end
end

# Which answer counts, if nodes differ.
class SeveralAnswersTest < RequestTestCase
  REPLIES = {
    yes: FakeNode.answer(true, "fresh"),
    provisional_yes: FakeNode.answer(true, "provisional"),
    stale_yes: RuntimeError.new("TRYAGAIN the answer is yes, but it rests on stale values"),
    no: FakeNode.answer(false, "fresh"),
    stale_no: FakeNode.answer(false, "stale"),
    error: RuntimeError.new("TRYAGAIN the origin is behind; retry in 1s"),
    throttled: RuntimeError.new("THROTTLED too many requests; retry in 1s"),
    half: ["allowed"],
    text: "OK",
    null: nil
  }.freeze

  teardown { @nodes.each(&:stop) }

  {
    %i[provisional_yes] => :created,
    %i[stale_yes] => :service_unavailable,
    %i[half text null] => :service_unavailable,
    %i[no yes] => :forbidden,
    %i[stale_no yes] => :forbidden,
    %i[stale_yes yes] => :created,
    %i[stale_yes no yes] => :forbidden,
    %i[stale_yes stale_yes] => :service_unavailable,
    %i[error yes] => :created,
    %i[error no] => :forbidden,
    %i[error provisional_yes] => :service_unavailable,
    %i[error stale_yes provisional_yes] => :service_unavailable,
    %i[error stale_no] => :service_unavailable,
    %i[throttled yes] => :service_unavailable,
    %i[dead provisional_yes] => :created,
    %i[dead stale_no] => :forbidden
  }.each do |names, status|
    test "#{names.join(', then ')} is #{status}" do
      use_nodes(*names)
      2.times do
        write_as :ann
        assert_response status
      end
    end
  end

  %i[frozen error stale_yes].each do |name|
    test "after #{name}, all threads ask the better node first" do
      use_nodes(name, :yes)
      2.times { Tenantry.authorize!(1, "docs.write", 1) }
      Thread.new { Tenantry.authorize!(1, "docs.write", 1) }.join
      assert_equal([1, 3], @nodes.map { |fake| fake.questions.size })
    end
  end

  test "all nodes share one deadline" do
    use_nodes(:frozen, :frozen, :frozen)
    write_as :ann
    assert_response :service_unavailable
    assert_empty @nodes.last.questions
  end

  test "the next node is asked with current too" do
    use_nodes(:error, :yes)
    Tenantry.authorize!(1, "members.invite", 2, current: true)
    assert_equal [%w[TENANTRY.AUTHORIZE 1 members.invite 2 CURRENT]], @nodes.last.questions
  end

  private

  def use_nodes(*names)
    @nodes = names.map { |name| FakeNode.new { name == :frozen ? sleep : REPLIES[name] } }
    urls = @nodes.map(&:url)
    urls[0] = urls[0].sub(/\d+\z/, "1") if names.first == :dead # nothing listens on port 1
    ENV["TENANTRY_URL"] = urls.join(", ")
  end
end
