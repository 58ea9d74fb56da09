# frozen_string_literal: true

require "tenantry/command"

apply = lambda do |*flags|
  result = system(*Tenantry::Command.build("postgres", "apply", "--role", "tenantry", *flags))
  abort "Cannot run tenantry. Install it in the PATH." if result.nil?
  result
end
failure = "tenantry postgres apply failed. Correct the cause, and run bin/rails tenantry:apply."

namespace :tenantry do
  desc "Bring the triggers and the rights of the nodes up to date"
  task(apply: :environment) { apply.call || abort(failure) }

  desc "Derive the tables in tenantry.yaml after you change a query, and apply them"
  task(write: :environment) { apply.call("--write") || abort }
end

# With several databases, Rails also has a task for each.
after = lambda do |names, &action|
  names.flat_map { |name| ["db:#{name}", "db:#{name}:primary"] }.each do |name|
    Rake::Task[name].enhance(&action) if Rake::Task.task_defined?(name)
  end
end

# schema.rb has neither triggers nor rights. Fixtures and truncation turn triggers off, and do not
# restore their ENABLE ALWAYS. Tasks such as db:reset, db:setup, and db:migrate:redo call these.
after.call(%w[migrate schema:load prepare fixtures:load truncate_all]) do
  apply.call || abort(failure)
end

# After a single step, the schema may be older than the queries. An abort would stop a redo halfway.
after.call(%w[rollback forward migrate:down migrate:up]) { apply.call || warn(failure) }
