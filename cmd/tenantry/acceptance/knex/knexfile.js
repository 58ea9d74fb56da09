// The migrations of the application in TestGuest. Knex runs each batch in one transaction.
import { readFileSync } from "node:fs";

// Knex changes the working directory, but the shell's PWD stays.
const printed = (name) => readFileSync(`${process.env.PWD}/${name}`, "utf8");

const migrations = {
  "1-tenantry": {
    up: (knex) => knex.raw(printed("up.sql")),
    down: (knex) => knex.raw(printed("down.sql")),
  },
  "2-types": {
    up: (knex) => knex.schema.alterTable("members", (t) => t.bigInteger("org").alter()),
    down: (knex) => knex.schema.alterTable("members", (t) => t.integer("org").alter()),
  },
  "3-names": {
    up: (knex) =>
      knex.schema
        .alterTable("grants", (t) => t.renameColumn("member", "holder"))
        .renameTable("grants", "holdings")
        .alterTable("events", (t) => t.dropColumn("org")),
    down: (knex) =>
      knex.schema
        .alterTable("events", (t) => t.integer("org").defaultTo(1))
        .renameTable("holdings", "grants")
        .alterTable("grants", (t) => t.renameColumn("holder", "member")),
  },
};

export default {
  client: "pg",
  connection: {}, // from PGHOST and the other variables
  migrations: {
    migrationSource: {
      getMigrations: async () => Object.keys(migrations),
      getMigrationName: (name) => name,
      getMigration: async (name) => migrations[name],
    },
  },
};
