// Nodes check names too. But one oversized name would end a session for all callers, and a name
// that UTF-8 cannot hold would miss its drops.

import { type Amount, parseQuantity } from "./amount.js";
import { invalid } from "./errors.js";
import type { Id } from "./types.js";

/** Returns the text of an ID. It refuses values that would become "undefined" or lose digits. */
export function idText(field: string, id: Id | undefined): string {
  if (typeof id === "string") return id;
  if (typeof id === "bigint" || Number.isSafeInteger(id)) return String(id);
  const got = typeof id === "number" || id === null ? id : typeof id;
  throw invalid(field, `must be a string, a safe integer, or a bigint, not ${got}`);
}

/** Parses a quantity. A number counts with the digits that JavaScript prints for it. */
export function quantityOf(value: unknown): Amount {
  const isPlain = ["string", "number", "bigint"].includes(typeof value);
  const quantity = isPlain ? parseQuantity(String(value)) : undefined;
  if (quantity) return quantity;
  throw invalid("quantity", "must be a decimal number above 0 with at most 64 digits, such as 3");
}

/** Checks a tenant or a kind. */
export function checkName(field: string, name: string): void {
  if (typeof name !== "string" || !/^(?!\.\.?$)[\w.-]{1,64}$/.test(name)) {
    throw invalid(field, 'must have 1 to 64 letters, digits, or "._-", and not be "." or ".."');
  }
}

export function isKey(key: string): boolean {
  return Buffer.byteLength(key) <= 512 && !/^\.{0,2}$|[\p{Cc}\p{Cs}]/u.test(key);
}

export function checkKey(field: string, key: string): void {
  if (!isKey(key)) {
    throw invalid(field, 'must have 1 to 512 bytes of printable text, and not be "." or ".."');
  }
}
