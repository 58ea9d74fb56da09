# Rails generates this file from the migrations.

ActiveRecord::Schema.define(version: 1) do

  # These are extensions that must be enabled in order to support this database
  enable_extension "plpgsql"

  create_table "memberships", force: :cascade do |t|
    t.bigint "organization_id", null: false
    t.bigint "user_id", null: false
    t.text "role", null: false
    t.text "status", default: "active", null: false
    t.index ["organization_id", "user_id"], name: "index_memberships_on_organization_id_and_user_id", unique: true
    t.index ["user_id"], name: "index_memberships_on_user_id"
  end

  create_table "organizations", force: :cascade do |t|
    t.text "features", default: [], null: false, array: true
    t.datetime "paid_until", null: false
    t.index ["paid_until"], name: "index_organizations_on_paid_until"
  end

  create_table "users", force: :cascade do |t|
  end

end
