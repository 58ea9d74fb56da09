// Lets Better Auth create its tables.

import { getMigrations } from "better-auth/db/migration";
import { database, options } from "./auth.js";

const migrations = await getMigrations(options);
await migrations.runMigrations();
await database.end();
