// Collects the entries that decisions about a user read. "tenantry explain" has the same report,
// and its package (cmd/tenantry/internal/cli/explain) has the cases for both.

import { amount, identifier, isKey, type Members, names, parse, roleKeys, truth } from "./values.ts";

/** Settings are DecisionSettings, and the kinds of GetNodeResponse. */
export interface Settings {
  activeStatuses?: string[];
  options?: { payer?: string; plan?: boolean; exceptions?: boolean; unlimited?: boolean };
  hasCosts?: boolean;
  kinds?: string[];
}

/** Result is a BatchGetResult whose value is JSON. */
export interface Result {
  value?: string;
  freshness?: { state: string; node?: string };
  error?: { code: string; message: string };
}

/** Part is one entry. A member that decisions ignore appears only in a note. */
export interface Part {
  key?: string;
  state: "found" | "absent" | "unavailable" | "unusable" | "unused";
  status?: string;
  name?: string;
  permissions?: string[];
  except?: string[];
  availableCredits?: string;
  unlimited?: boolean;
  notes?: string[];
  freshness?: Result["freshness"];
}

export interface Report {
  status: Part;
  /** null if the status does not tell them. */
  roles: Part[] | null;
  plan: Part;
  payer: string;
  balance: Part;
}

/** Source is a tenant on a node. Its reads do not throw. */
export interface Source extends Settings {
  tenant: string;
  get(kind: string, key: string): Promise<Result>;
}

/** Status is a part with the entries that it names. An unusable account is undefined. */
interface Status {
  part: Part;
  roles?: string[];
  account?: string;
}

const payers: Record<string, string> = { PAYER_ACCOUNT: "account", PAYER_TENANT: "tenant" };
const noCosts = "no operation has a cost";

export async function readReport(source: Source, user: string): Promise<Report> {
  const payer = payers[source.options?.payer ?? ""] ?? "user";
  const plan = readPlan(source);
  const status = await readStatus(source, user);
  const key = { user, tenant: source.tenant, account: status.account }[payer];
  const balance = key ? readBalance(source, key) : withoutAccount(source, status);
  const roles = status.roles?.map((role) => readRole(source, role));
  return {
    status: status.part,
    roles: roles ? await Promise.all(roles) : null,
    plan: await plan,
    payer,
    balance: await balance,
  };
}

function note(part: Part, text: string) {
  part.notes = [...(part.notes ?? []), text];
}

const unread = (state: Part["state"], why: string): Part => ({ state, notes: [why] });

const unusable = (kind: string, key: string | undefined, member: string) =>
  unread("unusable", `${kind} ${JSON.stringify(key)} has no usable ${member}`);

/** read reads a part. Describe returns it for a value, or the name of an unusable member. */
async function read(
  source: Source,
  kind: string,
  key: string,
  describe: (members: Members) => Part | string,
): Promise<Part> {
  const { value = "{}", freshness, error } = await source.get(kind, key);
  const outcome = error ? failed(kind, error.code, error.message) : describe(parse(value));
  const part = typeof outcome === "string" ? unusable(kind, key, outcome) : outcome;
  if (freshness?.state === "STALE") note(part, "decisions may not accept this stale entry");
  return { ...part, key, freshness };
}

function failed(kind: string, code: string, message: string): Part {
  if (code === "not_found") return { state: "absent" };
  if (code === "failed_precondition")
    return unread("unused", `the node has no kind ${kind}, so decisions that need it fail`);
  return unread(code === "invalid_argument" ? "unusable" : "unavailable", message);
}

async function readStatus(source: Source, user: string): Promise<Status> {
  let roles: string[] | undefined;
  let account: string | undefined;
  const part = await read(source, "user-status", user, (members) => {
    const { status } = members;
    if (typeof status !== "string") return "status";
    roles = roleKeys(members);
    if (!roles) return "roles";
    account = identifier(members.account);
    if (account && !isKey(account)) account = undefined;
    const found: Part = { state: "found", status };
    const active = source.activeStatuses ?? [];
    if (!active.some((a) => a.toLowerCase() === status.toLowerCase()))
      note(found, `decisions refuse each status but ${active.join(" or ")}`);
    return found;
  });
  return part.state === "absent" ? { part, roles: [], account: "" } : { part, roles, account };
}

function readRole(source: Source, key: string): Promise<Part> {
  return read(source, "role", key, (members) => grant(members, source.options?.exceptions));
}

/** readPlan reads nothing if decisions do not, because the origin may lack the route. */
async function readPlan(source: Source): Promise<Part> {
  if (!source.options?.plan) return unread("unused", "decisions.plan is off");
  const part = await read(source, "plan", source.tenant, (members) => {
    const found = grant(members, true);
    if (typeof found !== "string" && typeof members.name === "string") found.name = members.name;
    return found;
  });
  if (part.state === "absent") note(part, "decisions refuse a tenant without a plan");
  return part;
}

/** grant describes a role or a plan. */
function grant(members: Members, hasExceptions = false): Part | string {
  const permissions = names(members.permissions);
  const except = names(members.except ?? null);
  if (!permissions) return "permissions";
  if (!except && hasExceptions) return "except";
  const part: Part = { state: "found", permissions };
  if (permissions.some((p) => p.slice(0, -1).includes("*")))
    note(part, "a star is a wildcard only at the end of a permission");
  if (!except?.length) return part;
  if (hasExceptions) part.except = except;
  else note(part, `decisions ignore its exceptions: ${except.join(", ")}`);
  return part;
}

async function readBalance(source: Source, key: string): Promise<Part> {
  const unused = unread("unused", noCosts);
  if (!source.hasCosts && !source.kinds?.includes("credit-balance")) return unused;
  const part = await read(source, "credit-balance", key, (members) => {
    const found: Part = { state: "found", availableCredits: amount(members.availableCredits) };
    const isMarked = truth(members.unlimited);
    if (isMarked === undefined && source.options?.unlimited) return "unlimited";
    if (isMarked) {
      if (source.options?.unlimited) found.unlimited = true;
      else note(found, "decisions ignore that it is marked unlimited");
    }
    const needsNoAmount = found.unlimited && members.availableCredits == null;
    return found.availableCredits || needsNoAmount ? found : "availableCredits";
  });
  if (source.hasCosts) return part;
  if (part.availableCredits) {
    note(unused, `decisions ignore its ${part.availableCredits} credits`);
    unused.freshness = part.freshness;
  }
  return unused;
}

/** withoutAccount returns the balance if accounts pay, and a status names none. */
function withoutAccount(source: Source, status: Status): Part {
  if (!source.hasCosts) return unread("unused", noCosts);
  if (!status.roles) return unread("unavailable", "only the status names the account");
  if (status.account === undefined) return unusable("user-status", status.part.key, "account");
  return unread("absent", "the user has no account");
}
