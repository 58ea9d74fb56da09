import pg from "pg";

/** Connects as the variables PGHOST, PGUSER, and so on say. */
export function connect(max: number): pg.Pool {
  const pool = new pg.Pool({ max, connectionTimeoutMillis: 2000, statement_timeout: 2000 });
  // Without listeners, a lost connection would end the process. Its next query fails.
  pool.on("connect", (client) => client.on("error", () => {}));
  pool.on("error", (error) => console.error(`PostgreSQL: ${error.message}`));
  return pool;
}

/** Commits the queries of work, or none of them if it throws. */
export async function transaction<T>(
  pool: pg.Pool,
  work: (tx: pg.PoolClient) => Promise<T>,
): Promise<T> {
  const tx = await pool.connect();
  try {
    await tx.query("begin");
    const result = await work(tx);
    await tx.query("commit");
    return result;
  } catch (error) {
    await tx.query("rollback");
    throw error;
  } finally {
    tx.release();
  }
}
