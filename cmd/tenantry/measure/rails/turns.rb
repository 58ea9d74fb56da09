# frozen_string_literal: true

# The application of BenchmarkRails, for "bin/rails runner" in deploy/examples/rails. Each line of
# its input is a turn, and each line of its output has the nanoseconds of the turn's checks.
require "json"
require "tenantry"

OPERATION = "docs.write"
ROLES = { "owner" => ["*"], "editor" => ["docs.*"], "viewer" => ["docs.read"] }.freeze
SQL = <<~SQL
  select m.role, array_to_string(o.features, ' ')
  from memberships m join organizations o on o.id = m.organization_id
  where m.organization_id = $1 and m.user_id = $2 and m.status = 'active' and o.paid_until > now()
SQL

covers = ->(permissions) { permissions.any? { |pattern| File.fnmatch?(pattern, OPERATION) } }
clock = -> { Process.clock_gettime(Process::CLOCK_MONOTONIC, :nanosecond) }

checks = {
  "guard" => lambda do |organization_id, user_id|
    Tenantry.authorize!(organization_id, OPERATION, user_id)
    true
  rescue Tenantry::Denied
    false
  end,

  # ActiveRecord caches the SQL of both look-ups, and prepares it.
  "models" => lambda do |organization_id, user_id|
    member = Membership.find_by(organization_id:, user_id:, status: "active")
    return false unless member && covers.call(ROLES.fetch(member.role))

    member.organization.paid_until.future? && covers.call(member.organization.features)
  end,

  "sql" => lambda do |*member|
    role, features = Membership.connection.exec_query(SQL, "SQL", member, prepare: true).rows.first
    role.present? && covers.call(ROLES.fetch(role)) && covers.call(features.split)
  end,

  "nothing" => nil
}

# Both roles permit the operation, so a write changes no answer.
write = lambda do |organization_id, user_id|
  member = Membership.find_by!(organization_id:, user_id:)
  member.update_column(:role, member.role == "editor" ? "owner" : "editor")
end

Rails.logger.level = :info # a log of each query would count against ActiveRecord
$stdout.sync = true
$stdin.each_line do |line|
  turn = JSON.parse(line)
  check = checks.fetch(turn["Check"])
  start = clock.call
  times = turn["Requests"].map do |request|
    wait = start + request["At"] - clock.call
    sleep(wait / 1e9) if wait.positive?
    member = request.values_at("Tenant", "User")
    began = clock.call
    raise "wrong answer for #{request}" if check && check.call(*member) != request["Allowed"]

    took = clock.call - began
    write.call(*member) if request["Writes"]
    took
  end
  puts JSON.generate(times)
end
