# frozen_string_literal: true

class DocumentsController < ApplicationController
  before_action -> { require_operation "docs.write" }

  def create
    head :created
  end
end
