# frozen_string_literal: true

class ApplicationController < ActionController::API
  include ActionController::HttpAuthentication::Token::ControllerMethods
  include Guard

  private

  # Use your own login here.
  def current_user
    @current_user ||= authenticate_with_http_token { |id| User.find_signed(id, purpose: :login) }
  end
end
