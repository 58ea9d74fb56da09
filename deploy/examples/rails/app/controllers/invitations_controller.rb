# frozen_string_literal: true

class InvitationsController < ApplicationController
  # Without current, an owner who was removed a moment ago could invite their own account back.
  before_action -> { require_operation "members.invite", current: true }

  def create
    user = User.find_by(id: params.permit(:user_id)[:user_id])
    return head :not_found unless user

    organization = Organization.find(params[:organization_id])
    organization.memberships.create_with(role: "editor").create_or_find_by!(user:)
    head :created
  end
end
