# frozen_string_literal: true

class Organization < ActiveRecord::Base
  has_many :memberships, dependent: :delete_all
end
