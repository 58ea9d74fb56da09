// Lets Better Auth create its tables, and adds those of the application.

import { readFile } from "node:fs/promises";
import { getMigrations } from "better-auth/db/migration";
import { database, options } from "./auth.js";

const migrations = await getMigrations(options);
await migrations.runMigrations();
await database.query(await readFile(new URL("../schema.sql", import.meta.url), "utf8"));
await database.end();
