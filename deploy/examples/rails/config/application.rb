# frozen_string_literal: true

require "rails"
require "action_controller/railtie"
require "active_record/railtie"
require "rails/test_unit/railtie"

module Example
  class Application < Rails::Application
    config.load_defaults 6.1
    config.api_only = true
    config.eager_load = false
    config.cache_classes = !Rails.env.development?
    config.active_record.dump_schema_after_migration = Rails.env.development?
  end
end
