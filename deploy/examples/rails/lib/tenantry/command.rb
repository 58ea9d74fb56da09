# frozen_string_literal: true

module Tenantry
  # Builds commands of the binary for tenantry.yaml and the database of the current environment.
  module Command
    # The keys of database.yml that a URL names differently.
    RENAMED = { database: :dbname, username: :user, schema_search_path: :search_path }.freeze
    KEYS = %i[host hostaddr port service passfile options connect_timeout target_session_attrs
              sslmode sslrootcert sslcert sslkey sslcrl channel_binding].freeze

    # Returns the arguments for system or spawn. The password is a variable, which ps does not show.
    def self.build(*arguments, env: {})
      config = ActiveRecord::Base.configurations.find_db_config(Rails.env).configuration_hash
      settings = config.transform_keys(RENAMED).slice(*RENAMED.values, *KEYS).compact_blank
      query = settings.map { |key, value| "#{key}=#{ERB::Util.url_encode(value)}" }.join("&")
      env = env.merge("PGPASSWORD" => config[:password].to_s) if config[:password]
      file = Rails.root.join("tenantry.yaml").to_s
      [env, "tenantry", *arguments, file, "--database", "postgres:///?#{query}"]
    end
  end
end
