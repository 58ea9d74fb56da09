# frozen_string_literal: true

ENV["RAILS_ENV"] ||= "test"
require_relative "../config/environment"
require "rails/test_help"
require "tenantry"
require_relative "tenantry_node"

module ActiveSupport
  class TestCase
    parallelize workers: :number_of_processors
    fixtures :all

    parallelize_teardown { TenantryNode.stop }
    Minitest.after_run { TenantryNode.stop } # for a run without workers

    # A setup block would be too late: Rails has begun the test's transaction by then.
    def before_setup
      TenantryNode.use
      super
    end
  end
end

class RequestTestCase < ActionDispatch::IntegrationTest
  def write_as(name, tenant = organizations(:acme).id)
    token = users(name).signed_id(purpose: :login)
    post "/#{tenant}/docs", headers: { "Authorization" => %(Bearer "#{token}") }
  end

  def assert_denied(reason)
    assert_response :forbidden
    assert_match(/\A#{reason}:/, response.parsed_body["reasons"].first)
  end
end
