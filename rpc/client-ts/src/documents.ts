// These functions parse the documents of the preset, which must be valid JSON. Each returns
// undefined if a field is missing or has a wrong value.

import { type Amount, parseAmount, wholeNumber, ZERO } from "./amount.js";
import { Exceptions } from "./except.js";
import { Patterns } from "./patterns.js";
import type { UserStatus } from "./types.js";

/** Matches each string and each number of valid JSON. */
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/**
 * Parses any value for the application. An integer that a number cannot hold for sure, such as a
 * 64-bit ID, becomes a string with all digits. It throws like JSON.parse.
 */
export function parseValue<T = unknown>(json: string): T {
  const value = JSON.parse(json);
  if (!/\d{16}/.test(json)) return value; // 2^53 has 16 digits
  const exact = json.replace(TOKENS, (token) => {
    const digits = /^(-?\d{16,})(?:\.0+)?$/.exec(token)?.[1];
    return digits && !Number.isSafeInteger(Number(digits)) ? `"${digits}"` : token;
  });
  return exact === json ? value : JSON.parse(exact);
}

/** Like a node, it takes roles that are missing or null for none, and skips empty ones. */
export function parseStatus(json: string): UserStatus | undefined {
  const { status, roles } = JSON.parse(json) ?? {};
  const list = roles ?? [];
  if (typeof status !== "string" || !Array.isArray(list)) return undefined;
  const hasNumbers = list.some((role) => typeof role === "number");
  const ids = (hasNumbers ? parseIds(rawField(json, "roles")) : list) as unknown[];
  const names = texts(ids.filter((id) => id !== null && id !== ""));
  return names && { status, roles: names };
}

/** Returns the account in a user-status. It is empty if the user has none. */
export function parseAccount(json: string): string | undefined {
  return texts([parseIds(rawField(json, "account")) ?? ""])?.[0];
}

export function parsePermissions(json: string): string[] | undefined {
  return namesOf(JSON.parse(json)?.permissions);
}

/** A role or a plan. */
export interface Grant {
  permissions: Patterns;
  /** Null if it has none. Undefined if they are not usable, which matters if the rules read them. */
  except: Exceptions | null | undefined;
}

export function parseGrant(json: string): Grant | undefined {
  const document = JSON.parse(json) ?? {};
  const permissions = namesOf(document.permissions);
  const excepted = namesOf(document.except ?? null);
  const except = excepted && (excepted.length > 0 ? new Exceptions(excepted) : null);
  return permissions && { permissions: new Patterns(permissions), except };
}

export function parseCost(json: string): Amount | undefined {
  return amount(json, "cost");
}

export function parseBalance(json: string): Amount | undefined {
  return amount(json, "availableCredits");
}

/** A credit-balance. Only an unlimited one may have no credits, and then its text is empty. */
export interface Wallet extends Amount {
  /** Undefined if the member is not usable. That matters only if the rules read it. */
  unlimited: boolean | undefined;
}

export function parseWallet(json: string): Wallet | undefined {
  const credits = parseBalance(json);
  const document = JSON.parse(json) ?? {};
  const unlimited = truth(rawField(json, "unlimited"));
  const hasNone = (document.availableCredits ?? null) === null;
  if (!credits && !(unlimited && hasNone)) return undefined;
  const { text, sign, digits, exponent } = credits ?? { ...ZERO, text: "" };
  return { text, sign, digits, exponent, unlimited };
}

/** Parses JSON, and turns whole numbers into strings with all digits. Other numbers become false. */
function parseIds(json = "null"): unknown {
  const quote = (token: string) =>
    token.startsWith('"') ? token : JSON.stringify(wholeNumber(token) ?? false);
  return JSON.parse(json.replace(TOKENS, quote));
}

/** Reads JSON that means true or false, such as 1, "t", or "No". */
function truth(json = "null"): boolean | undefined {
  if (json === "null") return false;
  const word: string = (json.startsWith('"') ? JSON.parse(json) : json).toLowerCase();
  const meaning = wholeNumber(word) ?? word;
  if (["true", "t", "yes", "y", "on", "1"].includes(meaning)) return true;
  return ["false", "f", "no", "n", "off", "0"].includes(meaning) ? false : undefined;
}

/** Returns permissions or exceptions. SQL aggregates no rows to null, or to [null]. */
function namesOf(value: unknown): string[] | undefined {
  if (value === null) return [];
  return Array.isArray(value) ? texts(value.filter((name) => name !== null)) : undefined;
}

/** Returns an array of strings. Like a node, it replaces halves of surrogate pairs. */
function texts(value: unknown): string[] | undefined {
  if (!Array.isArray(value) || value.some((text) => typeof text !== "string")) return undefined;
  return value.map((text: string) => text.replace(/\p{Cs}/gu, "\ufffd"));
}

function amount(json: string, name: string): Amount | undefined {
  const text = rawField(json, name) ?? "";
  return parseAmount(text.startsWith('"') ? text.slice(1, -1) : text);
}

/**
 * Returns the text of an object's field, because JSON.parse would round a number. Of several
 * fields with the name, it returns the last.
 */
function rawField(json: string, name: string): string | undefined {
  let found: string | undefined;
  let depth = 0;
  let start = 0; // of the current key or value
  let wanted = false;
  for (let i = 0; i < json.length; i++) {
    const c = json[i];
    if (c === '"') {
      for (i++; i < json.length && json[i] !== '"'; i++) if (json[i] === "\\") i++;
    } else if (c === "{" || c === "[") {
      if (++depth === 1) start = i + 1;
    } else if (depth > 1) {
      if (c === "}" || c === "]") depth--;
    } else if (c === ":") {
      wanted = JSON.parse(json.slice(start, i)) === name;
      start = i + 1;
    } else if (c === "," || c === "}") {
      if (wanted) found = json.slice(start, i).trim();
      start = i + 1;
    }
  }
  return found;
}
