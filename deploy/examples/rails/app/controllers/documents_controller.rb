# frozen_string_literal: true

class DocumentsController < ActionController::API
  include ActionController::HttpAuthentication::Token::ControllerMethods
  include Guard

  before_action -> { require_operation "docs.write" }

  def create
    head :created
  end

  private

  # Use your own login here.
  def current_user
    @current_user ||= authenticate_with_http_token { |id| User.find_signed(id, purpose: :login) }
  end
end
