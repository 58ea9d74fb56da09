import { database } from "./auth.js";

export interface Plan {
  name: string;
  limits: { projects?: number };
}

/** Returns the new project, or undefined at the limit. A cached count would lag behind. */
export async function createProject(org: string, plan: Plan) {
  const limit = plan.limits.projects;
  // A missing limit is a mistake, and never "unlimited".
  if (typeof limit !== "number") throw new Error(`the plan ${plan.name} has no limit of projects`);
  const connection = await database.connect();
  try {
    await connection.query("begin isolation level read committed");
    // An organization's requests take turns, so each count sees the project before it.
    await connection.query("select from organization where id = $1 for no key update", [org]);
    const { rows } = await connection.query<{ id: number }>(
      `insert into projects (org)
       select $1 where (select count(*) from projects where org = $1) < $2 returning id`,
      [org, limit],
    );
    await connection.query("commit");
    connection.release();
    return rows[0];
  } catch (error) {
    connection.release(true); // closes it, which ends the transaction
    throw error;
  }
}
