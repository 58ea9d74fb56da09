import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { writeFileSync, mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Cluster, launch, proxy, until } from "./cluster.mjs";

const axe = createRequire(import.meta.url).resolve("axe-core");
const shared = new Cluster();
let browser;

before(async () => {
  browser = await launch();
  await shared.services();
  await shared.node("a");
  await shared.node("b");
  await shared.ready("a");
  await shared.ready("b");
});
after(async () => {
  await browser?.close();
  await shared.stop();
});

/** open opens a view. Errors that the browser prints fail the test, except expected ones. */
async function open(t, url, { expected, elsewhere, ...options } = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, ...options });
  const page = await context.newPage();
  const errors = [];
  page.on("pageerror", (e) => errors.push(String(e)));
  page.on(
    "console",
    (m) => m.type() === "error" && !expected?.test(m.text()) && errors.push(m.text()),
  );
  page.on(
    "request",
    (r) =>
      elsewhere || r.url().startsWith(new URL(url).origin) || errors.push(`request to ${r.url()}`),
  );
  t.after(async () => {
    await context.close();
    assert.deepEqual(errors, [], "the browser printed errors");
  });
  await page.goto(url);
  return page;
}

const has = (page, selector, text) =>
  page.locator(selector).filter({ hasText: text }).first().isVisible();

/** shows waits until an element has a text. It looks more often than a locator does. */
const shows = (page, selector, text, timeout = 30_000) =>
  until(`${selector} shows ${text}`, () => has(page, selector, text), timeout);

/** promptly is the limit in ms for news. They take 1 or 2 s, but the machine may stall for more. */
const promptly = 10_000;

/** showsStopped waits until gossip gives up a node. */
async function showsStopped(page, name) {
  await shows(page, `.nodes tr:has(a[href="#/nodes/${name}"])`, "dead", 60_000);
  await page.locator(".ring .name", { hasText: "no answer" }).waitFor({ state: "detached" });
}

/** views has an element for each view that appears with its last data. */
const views = {
  "#/": "#incidents:not(:has-text('Loading'))",
  "#/tenants": ".tenants td.name",
  "#/tenants/tenant-0002": ".stream .live:not(.off)",
  "#/nodes/a": "main:has(.meter b) #incidents:not(:has-text('Loading'))",
};

/** confirm types a name into the dialog. */
async function confirm(page, name, action) {
  const button = page.locator("dialog").getByRole("button", { name: action });
  assert.ok(await button.isDisabled(), "the action needs the name");
  await page.locator("dialog input").fill(name);
  await button.click();
}

/** explain asks for the permissions of a user. */
async function explain(page, user) {
  await page.getByLabel("Permissions").check();
  await page.getByLabel("User").fill(user);
  await page.getByLabel("User").press("Enter");
}

test("a join, a drain, and a kill appear promptly", async (t) => {
  const page = await open(t, shared.nodes.a.url);
  await shows(page, ".verdict", "2 nodes, all ready");
  const c = await shared.node("c");
  await shows(page, ".nodes td.name", "c", promptly);
  await shared.ready("c");
  await shows(page, ".verdict", "3 nodes, all ready", promptly);
  await shows(page, ".ring .name", "c", promptly);
  await shows(page, ".nodes td", /^\d+\.\d+\.\d+ \S+$/); // the release and the commit

  await page.goto(`${shared.nodes.a.url}#/nodes/c`);
  await page.getByRole("button", { name: "Drain…" }).click();
  await confirm(page, "c", "Drain");
  await shows(page, ".head .state", /draining|left/, promptly);
  await shows(page, ".lead", "It has left the cluster in order.");
  await until("the process ends", () => c.process.exitCode === 0);

  const d = await shared.node("d");
  await shared.ready("d");
  await page.goto(`${shared.nodes.a.url}#/`);
  await shows(page, ".verdict", "3 nodes, all ready");
  d.process.kill("SIGKILL");
  await shows(page, ".verdict", "d does not answer", promptly);
  await shows(page, ".nodes .state.bad", /no answer|suspect|dead/, promptly);
  await showsStopped(page, "d");
});

test("the demo's button changes a cost, which is provisional and then fresh", async (t) => {
  const cluster = new Cluster();
  const page = await open(t, await cluster.demo("--nodes", "2", "--latency", "200ms"));
  t.after(() => cluster.stop());
  await page.getByRole("button", { name: "Change a cost" }).click(); // leads to the tenant
  await shows(page, ".steps", "fresh after", promptly);
  await shows(page, ".head .state", "live");
  await page.reload();
  await page.getByRole("button", { name: "Change a cost" }).click();
  await shows(page, ".steps", /provisional after.*fresh after/s, promptly);
});

test("a changed cost arrives in the stream promptly", async (t) => {
  await shared.read("a", "tenant-0004");
  const page = await open(t, `${shared.nodes.a.url}#/tenants/tenant-0004`);
  await shows(page, ".stream h2", "live");
  await Promise.all([
    shared.changeCost("tenant-0004", 41.75),
    shows(page, ".stream li", /fresh.*crm\.leads\.create.*41\.75/s, promptly),
  ]);
});

test("a tenant with two owners has the figures and the keys of the origin", async (t) => {
  const tenant = "tenant-0005";
  for (const node of ["a", "b"]) await shared.read(node, tenant);
  await shared.liveOnOwners("a", tenant);
  await shared.changeCost(tenant, 3.5);
  const page = await open(t, `${shared.nodes.a.url}#/tenants/${tenant}`);
  const entries = (kind) => `.kinds tr:has(td.name:text-is("${kind}")) td:nth-child(3)`;
  const list = page.getByLabel("Pick from the list");
  const read = page.getByRole("button", { name: "Read", exact: true });
  let keys;
  for (const [kind, path, field] of [
    ["credit-config", "credit-configs", "operationCode"],
    ["user-status", "user-status", "userId"],
    ["role", "roles", "roleId"],
  ]) {
    keys = (await shared.list(tenant, path)).map((item) => item[field]).sort();
    await shows(page, entries(kind), new RegExp(`^${keys.length}\\s*$`));
    await page.getByLabel("Kind").selectOption(kind);
    await list.selectOption(keys.at(-1));
    assert.deepEqual((await list.locator("option").allTextContents()).sort(), keys);
    assert.equal(await page.getByLabel("Key").inputValue(), keys.at(-1));
  }
  await read.click();
  await shows(page, ".answer pre", "permissions");
  await shows(page, ".meter", /of 16\sMiB/);
  await shows(page, ".facts div", /^Events\s*1$/);
  if (process.env.IMAGES)
    await page.screenshot({ path: `${process.env.IMAGES}/owners.png`, fullPage: true });
  const memory = await page.locator(".meter b").first().textContent();
  await shows(page, ".pair td.n", memory);
  await page.goto(`${shared.nodes.a.url}#/tenants`);
  await shows(page, `.tenants tr:has-text("${tenant}")`, memory);
});

test("one refused event is one incident", async (t) => {
  const tenant = "tenant-0006";
  for (const node of ["a", "b"]) await shared.read(node, tenant);
  await shared.liveOnOwners("a", tenant);
  shared.publish(tenant, "credit-configs", { data: { code: "a" } });
  t.after(() => shared.changeCost(tenant, 2)); // a good event ends the fault
  const page = await open(t, `${shared.nodes.a.url}#/tenants/${tenant}`);
  await shows(page, ".incidents li", /without a key.*(a, b|b, a).*1\stime/s);
  await until("a sample has the doubt", async () =>
    (await shared.call("a", "GetHistory")).doubts?.some((d) => d.cause === "refused"),
  );
  await page.goto(`${shared.nodes.a.url}#/`);
  await shows(page, "#incidents li", "without a key");
  const all = await page.locator("#incidents li", { hasText: "refused" }).allTextContents();
  assert.equal(all.length, 1);
  assert.doesNotMatch(all[0], /times/);
});

test("a card's figure covers its period, and a single sample is drawn", async (t) => {
  const page = await open(t, "about:blank", { elsewhere: true });
  const samples = Array(13).fill({});
  samples[5] = { requests: 600, fresh: 600, fromMemory: 600, events: 2, eventLag: "0.008s" };
  samples[12] = { requests: 1800, fresh: 1800, yeses: 1440, noes: 360 };
  await page.route(/GetHistory/, (r) => r.fulfill({ json: { interval: "10s", samples } }));
  await page.goto(shared.nodes.a.url);
  await shows(page, ".chart", /^Requests\s*last 2 min\s*20\s\/s/);
  await shows(page, ".chart", /^Decisions.*12\s\/s\s*allowed\s*3\s\/s\s*denied/s);
  await shows(page, ".chart", /from memory\s*last 2 min\s*25\s%/);
  await shows(page, ".chart", /Event lag\s*last 2 min\s*4\sms/);
  await until("a point in color", () =>
    page.locator(".chart:has-text('Event lag') canvas").evaluate((canvas) => {
      const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
      return data.some((red, i) => i % 4 === 0 && data[i + 3] > 200 && data[i + 2] - red > 80);
    }),
  );
  if (process.env.IMAGES)
    await page.screenshot({ path: `${process.env.IMAGES}/cards.png`, fullPage: true });
});

test("no view shifts while it loads", async (t) => {
  await shared.read("a", "tenant-0002");
  for (const width of [390, 1280]) {
    const viewport = { width, height: 900 };
    const page = await open(t, "about:blank", { viewport, elsewhere: true });
    for (const [view, loaded] of Object.entries(views)) {
      await page.goto("about:blank");
      await page.goto(shared.nodes.a.url + view);
      await shows(page, loaded, "");
      const shift = await page.evaluate(async () => {
        await new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)));
        const observer = new PerformanceObserver(() => {});
        observer.observe({ type: "layout-shift", buffered: true });
        return observer.takeRecords().reduce((sum, entry) => sum + entry.value, 0);
      });
      assert.ok(shift < 0.01, `${view} shifts by ${shift} at ${width} px`);
    }
  }
});

test("an answer does not cause the next call", async (t) => {
  for (const [view, method] of [
    ["#/tenants", "ListTenants"],
    ["#/nodes/a", "GetHistory"],
  ]) {
    const page = await open(t, shared.nodes.a.url + view);
    let calls = 0;
    page.on("request", (r) => r.url().endsWith(method) && calls++);
    await page.waitForTimeout(3000); // the time in which calls count
    // The view asks at the start, and a slow machine may reach the next interval.
    assert.ok(calls <= 2, `${view} called ${method} ${calls} times`);
  }
});

test("tenants come in pages, and one at its limit does not degrade the node", async (t) => {
  const cluster = new Cluster();
  await cluster.services("--tenants", "120");
  const node = await cluster.node("one", { TENANTRY_LIMITS_TENANT_REQUESTS_PER_SECOND: "5" });
  await cluster.ready("one");
  for (let i = 1; i <= 120; i++) await cluster.read("one", `tenant-${String(i).padStart(4, "0")}`);
  const page = await open(t, `${node.url}#/tenants`);
  t.after(() => cluster.stop());
  await page.getByRole("button", { name: "Show more" }).click();
  await shows(page, ".tenants tr", /tenant-0120.*fresh/s);
  await page.waitForResponse(/ListMembers/);
  assert.equal(await page.locator(".tenants td.name").count(), 120);
  await page.getByRole("searchbox").fill("x".repeat(64));
  await shows(page, "h2", "No active tenant begins with");

  await until("a refusal", async () => (await cluster.read("one", "123")).status === 429);
  await page.goto(`${node.url}#/nodes/one`);
  await shows(page, ".lead", "A tenant reached its limit of requests per second.");
  await shows(page, ".head .state", "ready");
});

test("while a node is out of reach, the list has the tenants of the others", async (t) => {
  const cluster = new Cluster();
  await cluster.services();
  const [first, second] = [await cluster.node("first"), await cluster.node("second")];
  await cluster.ready("first");
  await cluster.ready("second");
  await cluster.read("first", "123");
  const page = await open(t, first.url);
  t.after(() => cluster.stop());
  await shows(page, ".verdict", "2 nodes, all ready");
  second.process.kill("SIGSTOP");
  await page.goto(`${first.url}#/tenants`);
  await shows(page, ".notice", "No answer from second.");
  await shows(page, ".tenants td.name", "123");
});

test("below a path of a proxy, the page goes on through another node", async (t) => {
  const cluster = new Cluster();
  await cluster.services();
  const [first, second] = [await cluster.node("first"), await cluster.node("second")];
  const front = await proxy(t, "/tools/cache/", first);
  const page = await open(t, front.url, { expected: /502|ERR_/ });
  t.after(() => cluster.stop());
  await shows(page, ".verdict", "2 nodes, all ready");
  first.process.kill("SIGKILL");
  await shows(page, ".banner", "first does not answer", promptly);
  await shows(page, ".verdict", "These are the last figures");
  front.node = second;
  await shows(page, ".self", "second");
  assert.equal(await page.locator(".banner").count(), 0);
});

test("a tenant can be found, read, invalidated, and evicted", async (t) => {
  await shared.read("a", "tenant-0001");
  await shared.read("a", "tenant-0002");
  const page = await open(t, `${shared.nodes.a.url}#/tenants`, { expected: /404/ });
  await shows(page, ".tenants td", "tenant-0002");
  await page.keyboard.type("tenant-0001"); // the search has the focus
  await until(
    "only one is left",
    async () => (await page.locator(".tenants tbody tr").count()) === 1,
  );
  for (const order of ["Reads", "Memory"]) {
    await page.getByText(order, { exact: true }).first().click();
    await shows(page, ".tenants td", "tenant-0001");
  }
  await page.getByRole("searchbox").press("Enter");

  await shows(page, "h1", "tenant-0001");
  await shows(page, ".head .state", "live");
  assert.equal(
    await page.getByRole("button", { name: "Change a cost" }).count(),
    0,
    "only the demo has it",
  );
  const read = page.getByRole("button", { name: "Read", exact: true });
  await read.click();
  await shows(page, ".answer .state", "fresh");
  await shows(page, ".why", /^From memory\..* on [ab]\.$/);
  await shared.changeCost("tenant-0001", 7.25);
  await until(
    "the page shows the new cost",
    async () => {
      await read.click();
      return (await page.locator(".answer pre").textContent()).includes("7.25");
    },
    promptly,
  );

  await page.getByRole("button", { name: "Invalidate this entry…" }).click();
  await confirm(page, "crm.leads.create", "Invalidate");
  await shows(page, ".answer", "The next read asks the origin.");
  await page.getByText("An operation").click();
  await read.click();
  await shows(page, ".answer dl", "7.25 credits");
  await page.getByText("An entry").click();
  await page.getByLabel("Key").fill("none");
  await read.click();
  await shows(page, ".answer", "Does not exist");

  await page.getByRole("button", { name: "Evict the tenant…" }).click();
  await shows(page, "dialog", "No data is deleted");
  await page.keyboard.press("Escape");
  await page.getByRole("button", { name: "Evict the tenant…" }).click();
  await confirm(page, "tenant-0001", "Evict");
  await shows(page, ".lead", /Evicted on/);
});

/** twoKinds enables only users and roles. Items need no database. */
const twoKinds = {
  TENANTRY_KINDS_PRESET: "postgres",
  TENANTRY_KINDS_OVERRIDES: JSON.stringify({
    role: { items: { Editor: { permissions: ["docs.write"] } } },
    "user-status": { items: { Ann: { status: "active", roles: ["Editor"] } } },
  }),
};

for (const command of ["serve", "dev"]) {
  test(`under ${command}, Try it fits the kinds, and a denial looks like one`, async (t) => {
    const cluster = new Cluster();
    await cluster.services();
    const node = await cluster.node("one", twoKinds, [command, "--config", "/dev/null"]);
    await cluster.ready("one");
    const page = await open(t, node.url);
    t.after(() => cluster.stop());
    await shows(page, ".verdict.good", "One node, ready");
    await page.goto(`${node.url}#/tenants/cold`);
    assert.equal(await page.getByLabel("Kind").inputValue(), "user-status");
    const kinds = await page.getByLabel("Kind").locator("option").allTextContents();
    assert.deepEqual(kinds, ["role", "user-status"]);

    await page.getByText("An operation").click();
    await page.locator('datalist option[value="docs.write"]').waitFor({ state: "attached" });
    await page.getByLabel("User").fill("Ann");
    const operation = page.getByLabel("Operation", { exact: true });
    assert.equal(await operation.inputValue(), "");
    await operation.fill("docs.write");
    await operation.press("Enter");
    await shows(page, ".answer:has(.state.good)", /^\s*Allowed.*the role Editor/s);
    await operation.fill("docs.delete");
    await operation.press("Enter");
    await shows(page, ".answer:has(.state.bad)", /^\s*Denied.*operation_not_permitted.*Editor/s);
    assert.equal(await page.locator(".answer .good").count(), 0);
    assert.doesNotMatch(await page.locator(".answer").textContent(), /Allowed|credits/);

    await explain(page, "Ann");
    await shows(page, ".user", /active.*Editor.*docs\.write.*Plan\s*Not used.*Balance\s*Not used/s);
  });
}

test("a user's permissions show each part as decisions read it", async (t) => {
  const html = "<img src=x onerror=alert(1)>";
  const bob = { status: "active", roles: ["editor", html, "gone"], account: "north" };
  const roles = {
    editor: { permissions: ["docs.*", "team.invite"], except: ["docs.delete"] },
    [html]: { permissions: [html, "a\u202eb", "long".repeat(30)] },
  };
  const cluster = new Cluster();
  await cluster.services();
  const node = await cluster.node("one", {
    TENANTRY_KINDS_PRESET: "postgres",
    TENANTRY_DECISIONS_PAYER: "account",
    TENANTRY_KINDS_OVERRIDES: JSON.stringify({
      "user-status": { items: { bob } },
      role: { items: roles },
      plan: { items: { acme: { permissions: ["*"], except: ["sso.*"] } } },
      "credit-config": { items: { "docs.print": { creditCost: 1 } } },
      "credit-balance": { items: { north: { availableCredits: 97.5 } } },
    }),
  });
  await cluster.ready("one");
  const url = `${node.url}#/tenants/acme`;
  const page = await open(t, url, { expected: /400|503/, bypassCSP: true, reducedMotion: "reduce" });
  t.after(() => cluster.stop());
  await explain(page, "bob");
  for (const row of [
    /Status of bob\s*active\s*fresh/,
    /Role editor\s*Permits\s*docs\.\*\s*team\.invite\s*Except\s*docs\.delete\s*fresh/,
    /Role <img.*Permits\s*<img.*a\\u\{202e\}b/s,
    /Role gone\s*Does not exist\s*fresh/,
    /Plan\s*Permits\s*\*\s*Except\s*sso\.\*\s*fresh/,
    /Balance of account north\s*97\.5 credits\s*fresh/,
  ])
    await shows(page, ".user li", row);
  assert.equal(await page.locator(".user img").count(), 0);

  await page.addScriptTag({ path: axe });
  for (const [colorScheme, width] of [
    ["light", 390],
    ["dark", 1280],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 1100 });
    const { violations } = await page.evaluate(() => axe.run(".try"));
    assert.deepEqual(violations, []);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
    if (process.env.IMAGES)
      await page.screenshot({ path: `${process.env.IMAGES}/user-${colorScheme}.png` });
  }

  await page.route(/ListKeys/, (r) => r.fulfill({ status: 400, json: {} })); // roles without a list
  await page.getByText("An operation").click();
  const suggestions = page.getByLabel("Pick from the list").first();
  await suggestions.selectOption("docs.delete");
  assert.doesNotMatch(await suggestions.textContent(), /\*/);

  await explain(page, "eve");
  await shows(page, ".user", /Status of eve\s*Does not exist.*Roles\s*None/s);

  let failing = "editor";
  const outage = { status: 503, json: { code: "unavailable", message: "the origin is down" } };
  await page.route(/BatchGet/, (r) =>
    r.request().postDataJSON().items[0].key === failing ? r.fulfill(outage) : r.continue(),
  );
  await explain(page, "bob");
  await shows(page, ".user", /Role editor\s*Unavailable\s*the origin is down.*97\.5/s);
  failing = "bob";
  await explain(page, "bob");
  await shows(page, ".user", /Roles\s*Unknown.*sso.*Balance\s*Unavailable/s);
});

test("a late list of keys leaves a field alone that has the focus", async (t) => {
  await shared.read("a", "123");
  const page = await open(t, `${shared.nodes.a.url}#/tenants/123`);
  let release;
  const hasFocus = new Promise((resolve) => (release = resolve));
  await page.route(/ListKeys/, (r) => hasFocus.then(() => r.fulfill({ json: { keys: ["ann"] } })));
  await page.getByLabel("Permissions").check();
  await page.getByLabel("User").focus();
  release();
  await page.locator("datalist option[value=ann]").waitFor({ state: "attached" });
  assert.equal(await page.getByLabel("User").inputValue(), "user-1");
});

test("a replica shows no cluster, and says how far an action reaches", async (t) => {
  const cluster = new Cluster();
  const database = await cluster.database(
    `create table members (org text, name text, primary key (org, name));
    insert into members values ('acme', 'ann')`,
  );
  const query = `select m.org as tenant, m.name as key, 'active' as status, array['owner'] as roles
    from members m`;
  const env = {
    TENANTRY_REDIS_MODE: "none",
    TENANTRY_ORIGIN_URL: undefined,
    TENANTRY_ORIGIN_POSTGRES_URL: database.url,
    TENANTRY_KINDS_PRESET: "postgres",
    TENANTRY_KINDS_OVERRIDES: JSON.stringify({
      role: { items: { owner: { permissions: ["*"] } } },
      "user-status": { postgres: { query, tables: { members: { tenant: "changed.org" } } } },
    }),
  };
  cluster.migrate(env);
  const node = await cluster.node("one", env);
  await cluster.ready("one");
  const page = await open(t, node.url);
  const outage = await open(t, node.url, { expected: /400|503/ });
  t.after(() => cluster.stop());
  const showsNoCluster = async (view) => {
    const text = await page.locator("main").innerText();
    assert.doesNotMatch(text, /\b(redis|ring|cluster|members|gossip|share|owners|primary)\b/i);
    if (process.env.IMAGES)
      await page.screenshot({ path: `${process.env.IMAGES}/replica-${view}.png` });
  };
  await shows(page, ".verdict.good", "This replica is ready");
  await showsNoCluster("overview");

  await page.goto(`${node.url}#/tenants/acme`);
  await page.getByLabel("Key", { exact: true }).fill("ann");
  await page.getByLabel("Key", { exact: true }).press("Enter");
  await shows(page, ".lead", "All is well. Kinds with tables follow each commit");
  await page.getByRole("button", { name: "Invalidate this entry…" }).click();
  await confirm(page, "ann", "Invalidate");
  await shows(page, ".answer", "on this replica only");
  await showsNoCluster("tenant");
  await explain(page, "ann");
  await shows(page, ".user li", /Role owner\s*Permits\s*\*/);

  await page.goto(`${node.url}#/tenants`);
  await shows(page, ".tenants td.fr", "fresh");
  await showsNoCluster("tenants");

  await page.goto(`${node.url}#/nodes/one`);
  await shows(page, ".lead", "All is well");
  await shows(page, ".rows", /Version\s*\d+\.\d+\.\d+ /);
  await showsNoCluster("node");

  database.stop();
  await page.goto(`${node.url}#/`);
  await shows(page, ".verdict.bad", "cannot connect to the database");
  await outage.goto(`${node.url}#/tenants/acme`); // it cannot list the keys now
  await shows(outage, ".lead", "cannot connect to the database");
});

test("a change without an event differs, is listed, and heals", async (t) => {
  const cluster = new Cluster();
  await cluster.services();
  const node = await cluster.node("deaf", {
    TENANTRY_REDIS_NAMESPACE: "elsewhere", // no event arrives
    TENANTRY_ORIGIN_MAX_LAG: "0s",
  });
  await cluster.ready("deaf");
  await cluster.read("deaf", "123");
  const page = await open(t, `${node.url}#/tenants/123`, { expected: /404/ });
  t.after(() => cluster.stop());
  await shows(page, ".head .state", "live");
  const compare = page.getByRole("button", { name: "Compare with the origin" });
  for (const [key, answer] of [
    ["none", "Does not exist"],
    ["crm.leads.create", "cost"],
  ]) {
    await page.getByLabel("Key").fill(key);
    await page.getByRole("button", { name: "Read", exact: true }).click();
    await shows(page, ".answer", answer);
    await compare.click();
    await shows(page, ".comparison", "deaf: agrees");
  }
  await cluster.changeCost("123", 9.75);
  await compare.click();
  await shows(page, ".comparison", /deaf: differs.*\.cost/s);
  if (process.env.IMAGES) await page.screenshot({ path: `${process.env.IMAGES}/compare.png` });

  const cost = async () => (await cluster.read("deaf", "123")).text();
  await until("the entry heals", async () => (await cost()).includes("9.75"));
  await page.goto(`${node.url}#/`);
  await shows(page, "#audit .figure", /%\sagreed.*95\s%\sconfidence/s);
  await shows(page, "#audit h3", "credit-config: 1 disagreed");
  await shows(page, "#audit li", /crm\.leads\.create.*changed at the origin without an event/s);
  if (process.env.IMAGES)
    await page.screenshot({ path: `${process.env.IMAGES}/audit.png`, fullPage: true });
});

test("tokens: none, read, admin, a removed one, and one that expires", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "tenantry-tokens-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "tokens.yaml");
  const entry = (name, tenants, scope, more = "") => {
    const sha256 = createHash("sha256").update(`token-${name}`).digest("hex");
    const rights = `tenants: [${tenants}], scope: ${scope}${more}`;
    return `  - {name: ${name}, sha256: "${sha256}", ${rights}}\n`;
  };
  writeFileSync(
    file,
    `tokens:\n${entry("reader", '"tenant-0001"', "read")}${entry("admin", '"*"', "admin")}`,
  );
  const cluster = new Cluster();
  await cluster.services();
  const node = await cluster.node("guarded", {
    TENANTRY_AUTH_MODE: "tokens",
    TENANTRY_AUTH_TOKENS_FILE: file,
  });
  await cluster.ready("guarded");

  const page = await open(t, node.url, { expected: /40[13]/ });
  t.after(() => cluster.stop());
  await shows(page, "h1", "This cluster asks for a token");
  const enter = async (token) => {
    await page.getByLabel("Token").fill(token);
    await page.getByRole("button", { name: "Continue" }).click();
  };
  await enter("wrong");
  await shows(page, "h1", "This token is not valid any more");
  await enter("token-reader");
  await shows(page, ".verdict", "One node, ready");
  await shows(page, ".nodes td", /100\s%/);
  await shows(page, ".card", "Your token may not list tenants");
  await shows(page, "#audit", "needs a token with the scope admin");
  await page.getByRole("link", { name: "Tenants", exact: true }).first().click();
  await shows(page, "h2", "Your token may not list tenants");
  await page.keyboard.type("tenant-0001");
  await page.keyboard.press("Enter");
  await shows(page, "h1", "tenant-0001");
  await explain(page, "user-1");
  await shows(page, ".user li", /Balance of user user-1\s*[\d.]+ credits/);
  await page.getByRole("button", { name: "Evict the tenant…" }).click();
  await confirm(page, "tenant-0001", "Evict");
  await shows(page, "dialog .error", "Your token may not do this");
  await page.keyboard.press("Escape");
  await page.goto(`${node.url}#/tenants/tenant-0002`);
  await shows(page, "h2", "Your token does not include this tenant");

  writeFileSync(file, `tokens:\n${entry("admin", '"*"', "admin")}`);
  node.process.kill("SIGHUP");
  await shows(page, "h1", "This token is not valid any more");
  await enter("token-admin");
  await page.goto(`${node.url}#/tenants`);
  await shows(page, ".tenants", "Name");
  assert.equal(await page.evaluate(() => localStorage.length), 0);

  const expires = `, expires: ${new Date(Date.now() + 1000).toISOString()}`;
  writeFileSync(file, `tokens:\n${entry("admin", '"*"', "admin", expires)}`);
  node.process.kill("SIGHUP");
  await shows(page, "h1", "This token is not valid any more");
});

test("the page says that its node died, and links to another", async (t) => {
  const e = await shared.node("e");
  await shared.ready("e");
  const page = await open(t, e.url, { expected: /ERR_/, elsewhere: true });
  await shows(page, ".verdict", "ready");
  await shows(page, ".nodes td", "a");
  e.process.kill("SIGKILL");
  await shows(page, ".banner", "e does not answer", promptly);
  await page.locator(".banner").getByRole("link", { name: "a", exact: true }).click();
  await shows(page, ".self", "a");
  await showsStopped(page, "e");
});

test("an origin that is down is named", async (t) => {
  await shared.read("a", "tenant-0003");
  shared.originProcess.kill("SIGKILL");
  t.after(() => shared.startOrigin());
  const page = await open(t, `${shared.nodes.a.url}#/tenants/tenant-0003`, { expected: /503/ });
  await page.getByLabel("Kind").selectOption("user");
  await page.getByLabel("Key").fill("user-9");
  await page.getByRole("button", { name: "Read", exact: true }).click();
  await shows(page, ".answer .state", "No answer");
  await shows(page, ".head .state", "fault");
  await page.goto(`${shared.nodes.a.url}#/`);
  await shows(page, ".incidents", /origin/i);
  await shows(page, ".verdict.bad", "The origin does not answer");
});

test("an overloaded origin is named, with its limit and the rest of the recovery", async (t) => {
  const page = await open(t, "about:blank", { elsewhere: true });
  const list = await shared.call("a", "ListMembers");
  const load = { originLimit: 12, originInFlight: 11, originWaiting: 340, originOverloaded: true };
  Object.assign(list.members.find((m) => m.name === "a").load, load, {
    recoveryTenants: 400,
    recoveryLists: 1600,
  });
  await page.route(/ListMembers/, (r) => r.fulfill({ json: list }));
  await page.route(/GetHistory/, (r) => r.fulfill({ json: { node: "a" } })); // no earlier faults
  await page.goto(shared.nodes.a.url);
  await shows(page, ".verdict.bad", /is overloaded: 340\sreads wait.*needs 1,6\d\d\smore lists/s);
  if (process.env.IMAGES) await page.screenshot({ path: `${process.env.IMAGES}/overloaded.png` });
  await page.goto(`${shared.nodes.a.url}#/nodes/a`);
  await shows(page, ".meter", /Reads of the origin.*11\s+of 12/s);
  await shows(page, ".rows", /overloaded.*340.*1,600\slists of 400\stenants left/s);
  if (process.env.IMAGES) await page.screenshot({ path: `${process.env.IMAGES}/load.png` });
});

test("of several troubles, the headline names the worst, and a list the others", async (t) => {
  const page = await open(t, "about:blank", { elsewhere: true, bypassCSP: true });
  const member = (name, more) => ({
    name,
    state: "STATE_READY",
    busLive: true,
    version: "1801cd4b",
    release: "0.8.0",
    activeTenants: "412",
    ...more,
  });
  const peer = "peer node-4 is unreachable at 10.0.2.4:7070: i/o timeout";
  const origin = "the origin does not answer";
  const members = [
    member("node-1", { degraded: [peer, origin] }),
    member("node-2", { degraded: [peer, origin, "this node has reached no seed"] }),
    member("node-3", { busLive: false, reasons: ["bus connection 0 is not live: i/o timeout"] }),
    member("node-4", { unreachable: true, release: undefined, activeTenants: undefined }),
    member("node-5", { state: "STATE_DRAINING", reasons: ["draining"] }),
    member("node-6"),
  ];
  const names = members.map(({ name }) => ({ name }));
  const rings = [6, 4].map((n) => {
    const owners = Array.from({ length: 12 }, (_, i) => i % n);
    const ring = { epoch: `${n}`, replicas: 1, partitions: 12, members: names.slice(0, n), owners };
    const json = Buffer.from(JSON.stringify({ ring }));
    const head = Buffer.alloc(5);
    head.writeUInt32BE(json.length, 1);
    return Buffer.concat([head, json]);
  });
  await page.route(/ListMembers/, (r) => r.fulfill({ json: { node: "node-1", members } }));
  await page.route(/GetHistory/, (r) => r.fulfill({ json: { node: "node-1" } }));
  await page.route(/ListTenants/, (r) => r.fulfill({ json: {} }));
  await page.route(/WatchRing/, (r) =>
    r.fulfill({ contentType: "application/connect+json", body: Buffer.concat(rings) }),
  );
  await page.goto(shared.nodes.a.url);
  await shows(page, ".verdict.bad h1", /^\s*The origin\s+does not answer\.\s*$/);
  assert.deepEqual(await page.locator(".verdict li").allInnerTexts(), [
    `node-4 does not answer. ${peer}`,
    "node-2 has reached no seed.",
    "node-3 has no connection to Redis. Redis connection 0 is not live: i/o timeout",
    "node-5 is draining.",
  ]);
  await shows(page, ".verdict .summary", /3 of 6\snodes are ready/);
  await shows(page, ".ring", /67\s%\s*of the ring got\s*a new primary/);
  await shows(page, ".nodes tr", /node-4\s*no answer\s*25\s%\s*–\s*–/);
  assert.doesNotMatch(await page.locator("main").innerText(), /\bbus\b/i);

  await page.addScriptTag({ path: axe });
  const { violations } = await page.evaluate(() => axe.run(".verdict"));
  assert.deepEqual(violations, []);
  if (process.env.IMAGES) await page.screenshot({ path: `${process.env.IMAGES}/troubles.png` });
});

test("axe finds nothing serious, and no view is too wide", async (t) => {
  for (const [colorScheme, width] of [
    ["light", 390],
    ["dark", 1280],
  ]) {
    const page = await open(t, shared.nodes.a.url, {
      colorScheme,
      viewport: { width, height: 844 },
      bypassCSP: true,
      reducedMotion: "reduce",
    });
    await page.addScriptTag({ path: axe });
    for (const [view, loaded] of Object.entries(views)) {
      await page.evaluate((hash) => (location.hash = hash), view);
      await shows(page, loaded, "");
      const { violations } = await page.evaluate(() => axe.run());
      const serious = violations.filter((v) => ["serious", "critical"].includes(v.impact));
      assert.deepEqual(
        serious.map((v) => `${v.id}: ${v.nodes[0].html}`),
        [],
        `${view} ${width} ${colorScheme}`,
      );
      assert.ok(
        await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
        `${view} is wider than ${width}`,
      );
    }
  }
});

test("a word explains itself to the pointer and to the keyboard", async (t) => {
  const page = await open(t, shared.nodes.a.url);
  const word = page.getByRole("button", { name: "Share" });
  await word.hover();
  await shows(page, "[role=tooltip]", "The part of all tenants");
  await page.keyboard.press("Escape");
  await page.locator("[role=tooltip]").waitFor({ state: "detached" });
  await word.focus();
  await shows(page, "[role=tooltip]", "The part of all tenants");
  assert.equal(await word.getAttribute("aria-describedby"), "tip");
});

test("the first paint does not wait for the script", async (t) => {
  const page = await open(t, "about:blank", { elsewhere: true });
  let script;
  await page.route(/console\.js/, (route) => (script = route));
  await page.goto(shared.nodes.a.url, { waitUntil: "commit" });
  await shows(page, ".verdict", "Asking the cluster…");
  await until("the paint", () =>
    page.evaluate(() => performance.getEntriesByName("first-contentful-paint").length),
  );
  await (await until("the request for the script", () => script)).continue();
  await shows(page, ".verdict", "ready");
});

test("1,000 members and long names fit", async (t) => {
  const long = "n".repeat(64);
  const names = Array.from({ length: 1000 }, (_, i) =>
    `node-${String(i).padStart(4, "0")}-${long}`.slice(0, 64),
  );
  const json = (body) => ({ contentType: "application/json", body: JSON.stringify(body) });
  const members = names.map((name, i) => ({
    name,
    state: i === 700 ? "STATE_SUSPECT" : "STATE_READY",
    busLive: true,
    version: "v1",
    activeTenants: "100000",
  }));
  const ring = JSON.stringify({
    ring: {
      epoch: "1",
      replicas: 1,
      partitions: 4099,
      members: names.map((name) => ({ name })),
      owners: Array.from({ length: 4099 }, (_, i) => i % 1000),
    },
  });
  const envelope = Buffer.concat([Buffer.alloc(5), Buffer.from(ring)]);
  envelope.writeUInt32BE(ring.length, 1);
  const tenants = names.slice(0, 100).map((tenant) => ({
    tenant,
    node: names[0],
    owners: names.slice(0, 2),
    state: "TENANT_STATE_LIVE",
    entries: "1234567",
    bytes: "16777216",
    hits: "999999999",
    misses: "1",
  }));
  for (const viewport of [
    { width: 390, height: 844 },
    { width: 1600, height: 900 },
  ]) {
    const page = await open(t, "about:blank", { viewport, elsewhere: true });
    await page.route(/ListMembers/, (r) => r.fulfill(json({ node: names[0], members })));
    await page.route(/WatchRing/, (r) =>
      r.fulfill({ contentType: "application/connect+json", body: envelope }),
    );
    await page.route(/ListTenants/, (r) => r.fulfill(json({ tenants, nextPageToken: "x" })));
    await page.goto(shared.nodes.a.url);
    await shows(page, ".verdict", "does not answer");
    await shows(page, ".nodes tbody tr:first-child", "node-0700"); // the sick one comes first
    await page.getByRole("button", { name: "Show all 1,000" }).click();
    const fits = () => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth);
    assert.ok(await fits(), "the overview is too wide");
    await page.goto(`${shared.nodes.a.url}#/tenants`);
    await shows(page, ".tenants td", "1,234,567");
    assert.ok(await fits(), "the list is too wide");
    if (process.env.IMAGES)
      await page.screenshot({ path: `${process.env.IMAGES}/large-${viewport.width}.png` });
  }
});
