# frozen_string_literal: true

require "tenantry"

# Guards a controller that has a current_user.
module Guard
  private

  # Call it in a before_action. It renders unless the answer is yes, so Rails skips the action.
  # Pass current: true if the action grants rights, or if you cannot undo it.
  def require_operation(operation, tenant: request.path_parameters.fetch(:organization_id),
                        current: false)
    return render json: { error: "unauthenticated" }, status: :unauthorized unless current_user

    Tenantry.authorize!(tenant, operation, current_user.id, current:)
  rescue Tenantry::Denied => e
    render json: { error: "forbidden", reasons: e.reasons }, status: :forbidden
  rescue Tenantry::InvalidTenant
    render json: { error: "invalid_argument" }, status: :bad_request
  rescue Tenantry::Unavailable => e
    logger.warn("no decision: #{e.message}")
    render json: { error: "unavailable" }, status: :service_unavailable
  end
end
