# The preset saas: these overrides, laid over crm-live. Accounts pay, and each
# tenant needs a plan.
overrides:
  # A wrong account or exception stays in the value, so that decisions refuse it.
  user-status:
    event:
      value:
        account: >-
          !has(event.data.account) ? null
          : type(event.data.account) == int ? string(event.data.account) : event.data.account
    document:
      value:
        account: >-
          !has(doc.account) ? null : type(doc.account) == int ? string(doc.account) : doc.account
  role:
    event:
      value:
        except: "has(event.data.except) && event.data.except != null ? event.data.except : []"
    document:
      value:
        except: "has(doc.except) && doc.except != null ? doc.except : []"

  # An unlimited balance needs no number.
  credit-balance:
    event:
      key: event.data.accountId
      value:
        availableCredits: >-
          has(event.data.unlimited) && boolean(event.data.unlimited)
          && (!has(event.data.availableCredits) || event.data.availableCredits == null)
          ? null : decimal(event.data.availableCredits)
        unlimited: has(event.data.unlimited) && boolean(event.data.unlimited)
    document:
      key: doc.accountId
      value:
        availableCredits: >-
          has(doc.unlimited) && boolean(doc.unlimited)
          && (!has(doc.availableCredits) || doc.availableCredits == null)
          ? null : decimal(doc.availableCredits)
        unlimited: has(doc.unlimited) && boolean(doc.unlimited)
    origin:
      one: /api/tenants/{tenant}/credit-balances/{key}

  # The operations that a tenant has paid for.
  plan:
    class: critical
    per_tenant: true
    topics: [{name: plans}]
    event:
      sets: >-
        event.data.permissions == null || type(event.data.permissions) == list
        && event.data.permissions.all(p, type(p) == string || p == null)
      value:
        permissions: ids(event.data.permissions)
        except: >-
          has(event.data) && has(event.data.except) && event.data.except != null
          ? event.data.except : []
    document:
      version: doc.version
      valid: >-
        doc.permissions == null || type(doc.permissions) == list
        && doc.permissions.all(p, type(p) == string || p == null)
      value:
        permissions: ids(doc.permissions)
        except: "has(doc.except) && doc.except != null ? doc.except : []"
    origin: {one: "/api/tenants/{tenant}/plan"}
    ttl: 1h
