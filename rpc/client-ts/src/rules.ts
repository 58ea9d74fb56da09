// The rules of rpc/internal/decision. Both pass its testdata/cases.json.

import { type Amount, affords, times, ZERO } from "./amount.js";
import {
  parseAccount,
  parseCost,
  parseGrant,
  parseStatus,
  parseWallet,
  type Wallet,
} from "./documents.js";
import type { Input } from "./entry.js";
import { isKey } from "./names.js";
import type { Decision, Freshness, Payer, Reason, UserStatus } from "./types.js";

/** The version of these rules. */
export const RULES = 4;
/** A node with another version in its pongs decides by itself. */
export const SESSION_RULES = 2;

const MAX_ROLES = 200;
export const MAX_OPERATIONS = 200;

export interface Question {
  /** "permit" checks status, roles, and plan, "afford" credits, and "price" only that a cost exists. */
  type: "authorize" | "permit" | "afford" | "price";
  tenant: string;
  operation: string;
  /** Empty for "price". */
  user: string;
  /** Multiplies the cost. */
  quantity: Amount | undefined;
  /** The caller does not get the balance, so a free operation need not wait for it. */
  hidesBalance?: boolean;
  /** The backend sets this if a request to a node gave the outcome. */
  atNode?: boolean;
}

/** The settings of a node's rules. */
export interface Terms {
  readonly active: ActiveStatuses;
  /** Selects the key of the balance. */
  readonly payer: Payer;
  readonly freeUnpriced: boolean;
  readonly plan: boolean;
  /** Roles have the member `except`. */
  readonly exceptions: boolean;
  /** Balances have the member `unlimited`. */
  readonly unlimited: boolean;
  /** A node decides each no again. This changes no rule. */
  readonly confirmNo?: boolean;
}

export const checksRoles = (q: Question) => q.type === "authorize" || q.type === "permit";
const checksCost = (q: Question) => q.type !== "permit";
const checksBalance = (q: Question) => q.type === "authorize" || q.type === "afford";

export interface Inputs {
  readonly terms: Terms;
  /** Further reads would not help. A free operation then goes without the unknown balance. */
  readonly final: boolean;
  /** Becomes the freshness of the decision. The rules take it before they get an input. */
  readonly freshness: Freshness;
  /** Returns undefined if the entry is not known. */
  get(kind: string, key: string): Input | undefined;
}

/** The statuses of users who may run operations, in any letter case. */
export class ActiveStatuses {
  #patterns: RegExp[] | undefined;

  constructor(private readonly statuses: readonly string[]) {}

  has(status: string): boolean {
    if (this.statuses.includes(status)) return true;
    // The flags fold letters as a node does. toLowerCase does not.
    this.#patterns ??= this.statuses.map(
      (s) => new RegExp(`^${s.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")}$`, "iu"),
    );
    return this.#patterns.some((pattern) => pattern.test(status));
  }
}

/** Answers a question. It returns undefined if a needed input is not known or not usable. */
export function decide(q: Question, inputs: Inputs): Decision | undefined {
  const { freshness } = inputs;
  const notes: Notes = { reasons: [] };
  const allowed = allows(q, inputs, notes);
  if (allowed === undefined) return undefined;
  const { reasons, cost, available, role, roles } = notes;
  const d: Decision = { allowed, reasons, cost, available, freshness };
  if (allowed && role) d.role = role;
  if (!allowed && roles?.length) d.roles = [...roles]; // copies share the list
  return d;
}

type Notes = Pick<Decision, "reasons"> & Partial<Decision>;

/** The result of a check. It is undefined if a needed input is not known or not usable. */
type Verdict = boolean | undefined;

/**
 * Applies the rules. With `d`, it also notes the reasons, roles, and amounts there. A no skips no
 * check, so a question needs the same inputs with and without `d`.
 */
export function allows(q: Question, inputs: Inputs, d?: Notes): Verdict {
  const user = !checksRoles(q) || checkUser(q, inputs, d);
  if (user === undefined) return undefined;
  const plan = !checksRoles(q) || checkPlan(q, inputs, d);
  if (plan === undefined) return undefined;
  const credits = !checksCost(q) || checkCredits(q, inputs, d);
  if (credits === undefined) return undefined;
  return user && plan && credits;
}

/** Answers a question for each operation, or for none. The decisions share their freshness. */
export function decideAll(q: Question, operations: string[], inputs: Inputs) {
  const all: Decision[] = [];
  for (const operation of operations) {
    const d = decide({ ...q, operation }, inputs);
    if (!d) return undefined;
    all.push(d);
  }
  return all;
}

export type Name = [kind: string, key: string];

/** Returns the inputs that follow from the question, its operations, and the terms. */
export function inputsOf(q: Question, operations: readonly string[], terms: Terms): Name[] {
  const names: Name[] = [];
  if (checksRoles(q) || needsAccount(q, terms)) names.push(["user-status", q.user]);
  if (checksRoles(q) && terms.plan) names.push(["plan", q.tenant]);
  if (checksBalance(q) && !needsAccount(q, terms)) {
    names.push(["credit-balance", terms.payer === "tenant" ? q.tenant : q.user]);
  }
  if (checksCost(q)) {
    for (const operation of new Set(operations)) names.push(["credit-config", operation]);
  }
  return names;
}

/** Returns the inputs that a user-status names: the roles and the balance of the account. */
export function dependentsOf(q: Question, terms: Terms, status: Input | undefined): Name[] {
  const user = parsed(status, parseUser);
  const names = (checksRoles(q) ? (user?.roles ?? []) : []).map((role): Name => ["role", role]);
  if (needsAccount(q, terms) && user?.account) names.push(["credit-balance", user.account]);
  return names;
}

export type Known = Pick<Inputs, "terms" | "get">;

/** Reports whether the caller does not get the balance, and the operation is known to be free. */
export function skipsBalance(q: Question, known: Known): boolean {
  return q.hidesBalance === true && totalCost(q, known)?.sign === 0;
}

const needsAccount = (q: Question, terms: Terms) => checksBalance(q) && terms.payer === "account";

/** Reports whether the rules may read a kind. */
export function isInput(kind: string): boolean {
  return ["user-status", "role", "plan", "credit-config", "credit-balance"].includes(kind);
}

/** Returns what the rules read of a document, for {@link Input.parsed}. */
export function parseInput(kind: string, json: string): unknown {
  if (kind === "user-status") return parseUser(json);
  if (kind === "role" || kind === "plan") return parseGrant(json);
  if (kind === "credit-config") return parseCost(json);
  return kind === "credit-balance" ? parseWallet(json) : undefined;
}

/** Returns null if the item does not exist, and undefined if it is not known or not usable. */
function parsed<T>(input: Input | undefined, parse: (json: string) => T): T | null | undefined {
  if (!input) return undefined;
  input.parsed ??= input.json === undefined ? null : parse(input.json);
  return input.parsed as T | null;
}

interface User extends UserStatus {
  /** Empty if the user has none, and undefined if it is not usable. */
  account: string | undefined;
}

function parseUser(json: string): User | undefined {
  const user = parseStatus(json);
  const roles = [...new Set(user?.roles)];
  if (!user || roles.length > MAX_ROLES || !roles.every(isKey)) return undefined;
  const account = parseAccount(json);
  return { status: user.status, roles, account: !account || isKey(account) ? account : undefined };
}

function checkUser(q: Question, inputs: Inputs, d?: Notes): Verdict {
  const user = parsed(inputs.get("user-status", q.user), parseUser);
  if (user === undefined) return undefined;
  if (user === null) {
    d?.reasons.push({ code: "user_unknown", text: absent("user-status", q.user) });
    return false;
  }
  if (d) d.roles = user.roles;
  const isActive = inputs.terms.active.has(user.status);
  if (d && !isActive) {
    const text = `the user's status is ${JSON.stringify(user.status.slice(0, 80))}`;
    d.reasons.push({ code: "user_inactive", text });
  }
  return checkRoles(q.operation, user.roles, inputs, d) && isActive;
}

/** If one role permits the operation, the others and their exceptions do not matter. */
function checkRoles(operation: string, roles: string[], inputs: Inputs, d?: Notes): Verdict {
  const unknown: Reason[] | undefined = d && [];
  let complete = true;
  for (const role of roles) {
    const permitted = permits(inputs.get("role", role), operation, inputs.terms.exceptions);
    if (d && permitted) d.role = role;
    if (permitted) return true;
    if (permitted === undefined) complete = false;
    if (permitted === null) unknown?.push({ code: "role_unknown", text: absent("role", role) });
  }
  if (d && unknown) {
    const text = `none of the user's roles permits ${JSON.stringify(operation)}`;
    d.reasons.push({ code: "operation_not_permitted", text }, ...unknown);
  }
  return complete ? false : undefined;
}

/** Reports whether a role or a plan covers an operation. Null and undefined are as in `parsed`. */
function permits(input: Input | undefined, operation: string, hasExceptions: boolean) {
  const grant = parsed(input, parseGrant);
  if (!grant) return grant;
  const except = hasExceptions ? grant.except : null;
  if (except === undefined) return undefined;
  return grant.permissions.covers(operation) && !except?.cover(operation);
}

function checkPlan(q: Question, inputs: Inputs, d?: Notes): Verdict {
  if (!inputs.terms.plan) return true;
  const covered = permits(inputs.get("plan", q.tenant), q.operation, true);
  if (covered === null) {
    d?.reasons.push({ code: "not_in_plan", text: "the tenant has no plan" });
    return false;
  }
  if (d && covered === false) {
    const text = `the tenant's plan does not cover ${JSON.stringify(q.operation)}`;
    d.reasons.push({ code: "not_in_plan", text });
  }
  return covered;
}

function checkCredits(q: Question, inputs: Inputs, d?: Notes): Verdict {
  const cost = totalCost(q, inputs);
  if (cost === undefined) return undefined;
  const isPriced = cost !== null;
  if (d) d.cost = cost?.text;
  if (!isPriced) d?.reasons.push(notConfigured(q));
  if (q.type === "price" || (q.type === "afford" && !isPriced)) return isPriced;

  const payer = payerOf(q, inputs);
  const wallet = typeof payer === "string" ? walletOf(payer, inputs) : payer;
  const isFree = cost?.sign === 0;
  const maySkip = q.hidesBalance === true || inputs.final;
  if (wallet === undefined) return isFree && maySkip ? true : undefined;
  if (wallet === null) {
    if (!isFree) d?.reasons.push(noBalance(q, payer));
    return isFree;
  }
  if (d) d.available = wallet.text || undefined;
  if (isFree || (wallet.unlimited && inputs.terms.unlimited)) return isPriced;
  if (!wallet.text) return undefined;
  if (!isPriced) return false;
  if (affords(wallet, cost)) return true;
  d?.reasons.push(tooFewCredits(cost.text, wallet.text));
  return false;
}

/** Returns a balance. Null and undefined are as in `parsed`. */
function walletOf(payer: string, inputs: Inputs): Wallet | null | undefined {
  const wallet = parsed(inputs.get("credit-balance", payer), parseWallet);
  const isUnclear = wallet && inputs.terms.unlimited && wallet.unlimited === undefined;
  return isUnclear ? undefined : wallet;
}

/** Returns the cost of the whole quantity. Null and undefined are as in `parsed`. */
function totalCost(q: Question, inputs: Known): Amount | null | undefined {
  const cost = parsed(inputs.get("credit-config", q.operation), parseCost);
  if (cost === null && inputs.terms.freeUnpriced) return ZERO;
  return cost && q.quantity ? times(cost, q.quantity) : cost;
}

/** Returns the key of the balance. Null and undefined are as in `parsed`. */
function payerOf(q: Question, inputs: Inputs): string | null | undefined {
  const { payer } = inputs.terms;
  if (payer !== "account") return payer === "tenant" ? q.tenant : q.user;
  const user = parsed(inputs.get("user-status", q.user), parseUser);
  return user === null || user?.account === "" ? null : user?.account;
}

function noBalance(q: Question, payer: string | null | undefined): Reason {
  const text = payer
    ? absent("credit-balance", payer)
    : `the user ${JSON.stringify(q.user)} has no account`;
  return { code: "balance_unknown", text };
}

export function absent(kind: string, key: string): string {
  return `the origin has no ${kind} ${JSON.stringify(key)}`;
}

export function notConfigured(q: Question): Reason {
  return { code: "operation_not_configured", text: absent("credit-config", q.operation) };
}

export function tooFewCredits(cost: string, available: string): Reason {
  const text = `${cost.slice(0, 40)} credits needed, ${available.slice(0, 40)} available`;
  return { code: "credits_insufficient", text };
}
