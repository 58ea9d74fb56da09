# frozen_string_literal: true

Rails.application.routes.draw do
  post "/:organization_id/docs", to: "documents#create"
  post "/:organization_id/invitations", to: "invitations#create"
end
