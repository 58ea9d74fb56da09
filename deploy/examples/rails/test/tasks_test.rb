# frozen_string_literal: true

require "test_helper"
require "open3"

# Runs the real tasks on a database of their own.
class TasksTest < ActiveSupport::TestCase
  setup do
    database = "#{Membership.connection.current_database}-tasks"
    @url = "postgres:///#{database}?pool=5&encoding=unicode&prepared_statements=false"
    rails "db:prepare"
  end

  teardown { rails "db:drop" }

  %w[db:prepare db:reset db:schema:load db:migrate:reset db:migrate:redo db:fixtures:load
     db:seed:replant].each do |task|
    test "the triggers are in order after #{task}" do
      rails task
      output, status = Open3.capture2e("tenantry", "postgres", "check", "tenantry.yaml",
                                       "--database", @url, chdir: Rails.root)
      assert_predicate status, :success?, output
    end
  end

  test "a migration that breaks a query fails" do
    assert_includes rails("db:migrate", "VERSION=0", succeeds: false), "postgres apply failed"
  end

  test "a rollback that breaks a query warns" do
    assert_includes rails("db:rollback"), "postgres apply failed"
  end

  private

  def rails(*arguments, succeeds: true)
    env = { "DATABASE_URL" => @url }
    output, status = Open3.capture2e(env, "bin/rails", *arguments, chdir: Rails.root)
    assert_equal succeeds, status.success?, output
    output
  end
end
