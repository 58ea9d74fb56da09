#env TENANTRY_KINDS_OVERRIDES={config: {enabled: false}, user: {class: hot}}
