import type pg from "pg";
import type { Send } from "./bus.js";
import { transaction } from "./database.js";

const batchSize = 100;

/** The new state of a row. pg returns a bigint as a string. */
export interface Change {
  version: string;
  [field: string]: unknown;
}

/** Records an event in the transaction of its change, so that a crash loses both or neither. */
export async function announce(
  tx: pg.PoolClient,
  tenant: string,
  topic: string,
  { version, ...data }: Change,
): Promise<void> {
  await tx.query("insert into outbox (channel, event) values ($1, $2)", [
    `crm:${tenant}:${topic}`,
    JSON.stringify({ version: Number(version), data }),
  ]);
}

/**
 * Publishes the committed events. One that fails stays for the next call. Events may repeat or
 * overtake each other, which their versions make harmless.
 */
export async function publish(pool: pg.Pool, send: Send): Promise<void> {
  try {
    let sent = batchSize;
    while (sent === batchSize) {
      sent = await transaction(pool, async (tx) => {
        const { rows } = await tx.query<{ channel: string; event: string }>(
          `with sent as (
             delete from outbox
             where id in (select id from outbox order by id limit $1 for update skip locked)
             returning *)
           select channel, event from sent order by id`,
          [batchSize],
        );
        await Promise.all(rows.map((row) => send(row.channel, row.event)));
        return rows.length;
      });
    }
  } catch (error) {
    console.error(`cannot publish events, retrying: ${error}`);
  }
}
