import { createClient, type ReadOptions, TenantryError } from "@tenantry/client";

export const client = createClient({
  nodes: (process.env.TENANTRY_NODES ?? "http://127.0.0.1:7070").split(","),
  token: process.env.TENANTRY_TOKEN,
  nearCache: { tenants: ["*"] },
});

/** Reads an item that grants something. A plain `get` would accept a stale value. */
export async function read<T>(
  tenant: string,
  kind: string,
  key: string,
  options?: ReadOptions,
): Promise<T> {
  const { value, freshness } = await client.get<T>(tenant, kind, key, options);
  if (freshness.state === "stale") {
    throw new TenantryError("unavailable", `the ${kind} is stale`, { reason: "stale" });
  }
  return value;
}
