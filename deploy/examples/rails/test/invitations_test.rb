# frozen_string_literal: true

require "test_helper"
require_relative "fake_node"

class InvitationsTest < RequestTestCase
  teardown { @node&.stop }

  test "an owner invites" do
    invite :eve, by: :olga
    assert_response :created
    assert_equal ["editor"], users(:eve).memberships.pluck(:role)
  end

  test "an editor does not" do
    invite :eve, by: :ann
    assert_denied "operation_not_permitted"
    assert_empty users(:eve).memberships
  end

  test "a member keeps their role" do
    invite :bob, by: :olga
    assert_response :created
    assert_equal ["viewer"], users(:bob).memberships.pluck(:role)
  end

  # "tenantry dev" is never behind. This node has not yet heard of the removal, unless it must look.
  test "a removed owner cannot invite their own account back" do
    @node = FakeNode.new { |words| FakeNode.answer(words.exclude?("CURRENT"), "fresh") }
    ENV["TENANTRY_URL"] = @node.url
    memberships(:olga).destroy!
    invite :olga, by: :olga
    assert_denied "user_unknown"
    assert_empty users(:olga).memberships
  end

  private

  def invite(name, by:)
    token = users(by).signed_id(purpose: :login)
    headers = { "Authorization" => %(Bearer "#{token}") }
    post "/#{organizations(:acme).id}/invitations", params: { user_id: users(name).id }, headers:
  end
end
