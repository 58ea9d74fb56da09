// The calls that show a user and suggest operations.

import { call, type CallError, text } from "../lib/api.js";
import { readReport, type Report, type Result } from "./report.ts";
import { isKey, maxRoles, names, parse, roleKeys } from "./values.ts";

/** getAll returns a result for each key. A batch also tells how fresh an absence is. */
async function getAll(tenant: string, kind: string, keys: string[]): Promise<Result[]> {
  if (!keys.length) return [];
  const items = keys.map((key) => ({ kind, key }));
  try {
    const { results, node } = await call("CacheService/BatchGet", { tenant, items });
    return results.map((r: Result) => ({
      value: r.value && text(r.value),
      freshness: r.freshness && { ...r.freshness, node },
      error: r.error,
    }));
  } catch (error) {
    // The code of a whole call says nothing about an item: a proxy may send 404.
    const { message } = error as CallError;
    return keys.map(() => ({ error: { code: "unavailable", message } }));
  }
}

/** explainUser asks for the settings each time, because a node may have reloaded them. */
export async function explainUser(tenant: string, user: string): Promise<Report> {
  const { decisions, kinds } = await call("ClusterService/GetNode");
  if (!decisions) throw new Error("This node is too old for this page. Upgrade it to 0.8.0.");
  // Each entry has its own call, so a slow one hides no other.
  const get = async (kind: string, key: string) => (await getAll(tenant, kind, [key]))[0] ?? {};
  return readReport({ ...decisions, kinds, tenant, get }, user);
}

/** tenantOperations returns the operations that a tenant's first roles name, if there is a list. */
export async function tenantOperations(tenant: string): Promise<string[]> {
  const page = await call("KeyService/ListKeys", { tenant, kind: "role" }).catch(() => ({}));
  return operationsOf(tenant, (page.keys ?? []).slice(0, maxRoles));
}

/** userOperations returns the operations that a user's roles name. */
export async function userOperations(tenant: string, user: string): Promise<string[]> {
  const [status] = await getAll(tenant, "user-status", [user]);
  return operationsOf(tenant, roleKeys(parse(status?.value ?? "{}")) ?? []);
}

const maxOperations = 1000;

async function operationsOf(tenant: string, roles: string[]): Promise<string[]> {
  const operations = (await getAll(tenant, "role", roles))
    .map((result) => parse(result.value ?? "{}"))
    .flatMap((role) => [...(names(role.permissions) ?? []), ...(names(role.except) ?? [])]);
  const isOperation = (name: string) => isKey(name) && !name.includes("*");
  return [...new Set(operations)].filter(isOperation).slice(0, maxOperations);
}
