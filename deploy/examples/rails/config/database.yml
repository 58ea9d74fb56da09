# PGHOST, PGPORT, PGUSER, and PGPASSWORD name the server, or DATABASE_URL does.
development: {adapter: postgresql, database: tenantry_rails_development}
test: {adapter: postgresql, database: tenantry_rails_test}
production: {adapter: postgresql}
