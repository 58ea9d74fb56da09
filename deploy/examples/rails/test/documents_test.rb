# frozen_string_literal: true

require "test_helper"

# Rails runs each test in a transaction, and rolls it back. The node reads inside it.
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

  test "a membership passes to another user" do
    memberships(:ann).update!(user: users(:eve))
    write_as :ann
    assert_denied "user_unknown"
    write_as :eve
    assert_response :created
  end

  test "travel does not end a plan" do
    travel 1.year
    assert_predicate organizations(:acme).paid_until, :past?
    write_as :ann
    assert_response :created
  end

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
