import type { BetterAuthOptions } from "better-auth";
import { createAccessControl } from "better-auth/plugins/access";
import { organization } from "better-auth/plugins/organization";
import {
  adminAc,
  defaultStatements,
  memberAc,
  ownerAc,
} from "better-auth/plugins/organization/access";
import pg from "pg";

const actions = {
  docs: ["read", "write", "delete"],
  keys: ["manage"],
  projects: ["create"],
} as const;
export const ac = createAccessControl({ ...defaultStatements, ...actions });

// tenantry.yaml repeats these roles, because Better Auth does not store them.
const roles = {
  owner: ac.newRole({ ...ownerAc.statements, ...actions }),
  admin: ac.newRole({ ...adminAc.statements, docs: ["read", "write"] }),
  member: ac.newRole({ ...memberAc.statements, docs: ["read"] }),
};

export const database = new pg.Pool({ connectionString: process.env.DATABASE_URL });
database.on("error", (error) => console.error(`lost an idle connection: ${error.message}`));

export const options = {
  database,
  emailAndPassword: { enabled: true },
  plugins: [organization({ ac, roles, dynamicAccessControl: { enabled: true } })],
  telemetry: { enabled: false },
} satisfies BetterAuthOptions;
