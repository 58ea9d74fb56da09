# The preset crm-events: these overrides, laid over crm-live. It needs an origin
# that publishes each change of a balance, with its version. Nodes keep only the
# balances in use, so it needs no list of them.
overrides:
  credit-balance:
    class: reference
    origin: {list: null}
    bulk: null
