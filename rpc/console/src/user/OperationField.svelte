<script lang="ts">
  // A field for an operation. It suggests those with a cost, and those that roles name.
  import type { ComponentProps } from "svelte";
  import KeyField from "../parts/KeyField.svelte";
  import { tenantOperations, userOperations } from "./service.ts";

  interface Props {
    tenant: string;
    user: string;
    costs: ComponentProps<typeof KeyField>["from"];
    hasRoles: boolean;
    /** The nodes have the whole list of roles in memory. */
    rolesLoaded: boolean;
    value: string;
  }

  let { tenant, user, costs, hasRoles, rolesLoaded, value = $bindable() }: Props = $props();

  const typingPause = 400; // ms
  let ofTenant = $state.raw<string[]>([]);
  let ofUser = $state.raw<string[]>([]);

  // Roles in the file have a list at once. Those of a cold tenant get it later.
  $effect(() => {
    void rolesLoaded;
    if (!hasRoles) return;
    let current = true;
    tenantOperations(tenant).then((found) => {
      if (current) ofTenant = found;
    });
    return () => (current = false);
  });

  // The user's own roles need no list.
  $effect(() => {
    if (!hasRoles || !user) return;
    let current = true;
    const timer = setTimeout(async () => {
      const found = await userOperations(tenant, user);
      if (current) ofUser = found;
    }, typingPause);
    return () => {
      current = false;
      clearTimeout(timer);
    };
  });
</script>

<KeyField label="Operation" {tenant} from={costs} also={[...ofTenant, ...ofUser]} bind:value />
