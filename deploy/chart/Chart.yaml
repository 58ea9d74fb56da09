apiVersion: v2
name: tenantry
description: An authorization and entitlement cache for multi-tenant services.
type: application
version: 0.9.0
appVersion: 0.9.0 # also the default tag of the image
kubeVersion: ">=1.27.0-0"
keywords: [cache, multi-tenant, redis, grpc]
