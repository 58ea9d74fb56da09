# frozen_string_literal: true

class CreateTables < ActiveRecord::Migration[6.1]
  def change
    create_table :users
    create_table :organizations do |t|
      t.text :features, array: true, null: false, default: []
      t.datetime :paid_until, null: false, index: true
    end
    create_table :memberships do |t|
      t.references :organization, null: false, index: false
      t.references :user, null: false
      t.text :role, null: false
      t.text :status, null: false, default: "active"
      t.index %i[organization_id user_id], unique: true
    end
  end
end
