# frozen_string_literal: true

require "test_helper"

# Rails commits the fixtures, and then runs each test in a transaction.
class DocumentsTest < RequestTestCase
  test "an editor writes" do
    write_as :ann
    assert_response :created
  end

  test "a viewer does not" do
    write_as :bob
    assert_denied "operation_not_permitted"
  end

  test "a role holds in one organization" do
    write_as :ann, organizations(:globex).id
    assert_denied "user_unknown"
  end

  test "a node misses the test's own changes" do
    memberships(:ann).update!(user: users(:eve))
    write_as :ann
    assert_response :created
    write_as :eve
    assert_denied "user_unknown"
  end

  test "travel does not end a plan" do
    travel 1.year
    assert_predicate organizations(:acme).paid_until, :past?
    write_as :ann
    assert_response :created
  end
end

# Rails loads the fixtures again after each of these tests.
class ChangedRightsTest < RequestTestCase
  self.use_transactional_tests = false

  test "a lost role counts at once" do
    write_as :ann
    assert_response :created
    memberships(:ann).update!(role: "viewer")
    write_as :ann
    assert_denied "operation_not_permitted"
  end

  test "a plan ends" do
    organizations(:acme).update!(paid_until: 1.day.ago)
    write_as :ann
    assert_denied "not_in_plan"
  end
end
