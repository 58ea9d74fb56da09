import { createHash, randomBytes } from "node:crypto";
import { database } from "./auth.js";
import { read } from "./tenantry.js";

const hashOf = (secret: string) => createHash("sha256").update(secret).digest("hex");

/** Throws `not_found` for a wrong secret, which a guard answers with 401. */
export function findKey(secret: string, current: boolean) {
  return read<{ id: string; org: string }>("_directory", "api-key", hashOf(secret), { current });
}

export async function createKey(org: string) {
  const secret = randomBytes(32).toString("base64url");
  const { rows } = await database.query<{ id: string }>(
    "insert into api_keys (org, hash) values ($1, $2) returning id",
    [org, hashOf(secret)],
  );
  return { id: rows[0]?.id, secret };
}

/** Reports whether the organization had the key. */
export async function revokeKey(org: string, id: string): Promise<boolean> {
  const deleted = await database.query("delete from api_keys where org = $1 and id = $2", [
    org,
    id,
  ]);
  return deleted.rowCount === 1;
}
