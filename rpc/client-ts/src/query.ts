/**
 * Reads a query as a node does. Input that changes the question is never ignored: without its user,
 * a credits check would get the yes of a mere price. The node's `queries.json` has the cases.
 */

import { invalid } from "./errors.js";

/** Matches words with spaces between them. A short word counts only alone. */
const USER_WORDS = new RegExp(
  "user|usr|^(u|u id|id|ids|uuid|guid|for|as|who|me)$|" +
    "\\b(uid|sub|subject|principal|upn|oid|login|e?mail|identity|member|account|acct|customer|" +
    "cust|person|employee|contact|profile|owner|actor|caller|payer)(id|name|uuid)?s?\\b",
);

/** It has no words such as count or amount, which callers have long sent with other meanings. */
const QUANTITY_WORDS = /\b(qty|qnty|quantities)\b/;

/**
 * Returns the known parameters of a URL, whatever query parser the application has. A value in
 * `parsed` wins, because earlier middleware may have set it.
 */
export function readQuery(
  url: string,
  known: string[],
  parsed?: Record<string, unknown>,
): Map<string, unknown> {
  const start = url.indexOf("?");
  const raw = start < 0 ? "" : url.slice(start + 1);
  const query = parseKnown(raw, known);
  for (const name of known) {
    if (parsed?.[name] !== undefined) query.set(name, parsed[name]);
  }
  for (const name of raw.split(/[&;?]/).map(nameOf)) {
    const problem = query.has(name) ? undefined : whyNotIgnored(name, query, known);
    if (problem) throw invalid("query", `parameter ${quote(name)} ${problem}`);
  }
  return query;
}

/** Refuses parameters that are misspelled, repeated, or empty. */
function parseKnown(raw: string, known: string[]): Map<string, unknown> {
  const query = new Map<string, unknown>();
  const matters = (part: string) => known.some((right) => misspells(nameOf(part), right));
  for (const parameter of raw.split("&")) {
    if (!parameter.split(";").some(matters)) continue;
    if (parameter.includes(";")) {
      throw invalid("query", 'has a ";"; write "&" between parameters, and "%3B" in a value');
    }
    const name = nameOf(parameter);
    if (!known.includes(name)) {
      throw invalid("query", `unknown parameter ${quote(name)}; write ${known.join(" or ")}`);
    }
    const value = decode(parameter.split("=").slice(1).join("="));
    if (value === undefined) throw invalid("query", "has invalid percent-encoding");
    if (query.has(name)) throw invalid(name, "given more than once");
    if (value === "") throw invalid(name, "empty");
    query.set(name, value);
  }
  return query;
}

/** Returns how the question would be easier without a parameter. */
function whyNotIgnored(name: string, query: Map<string, unknown>, known: string[]) {
  if (known.includes(name)) return 'follows a second "?"; write "&" between parameters';
  const mayMean = (right: string, synonyms: RegExp) =>
    known.includes(right) &&
    !query.has(right) &&
    (synonyms.test(wordsOf(name)) || misspells(name, right));
  if (mayMean("userId", USER_WORDS)) return "may mean a user; write userId";
  if (mayMean("quantity", QUANTITY_WORDS)) return "may mean a quantity; write quantity";
  if (["minversion", "after"].includes(letters(name))) {
    return "is a bound that this path does not have; write maxAge=0s";
  }
  return undefined;
}

function wordsOf(name: string): string {
  const words = name.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase();
  return words.replace(/[^a-z]+/g, " ").trim();
}

/**
 * Reports whether a name is the right one, apart from case and punctuation. It may also contain the
 * right name, be its beginning, or have one typing error.
 */
function misspells(name: string, right: string): boolean {
  const [a, b] = [letters(name), letters(right)];
  // Names such as currentPage have long been ignored.
  if (right === "current") return isTypo([...a], [...b]);
  return a.includes(b) || (a.length >= 4 && b.startsWith(a)) || isTypo([...a], [...b]);
}

/** Reports whether two words differ in at most one letter, or in the order of two neighbors. */
function isTypo(a: string[], b: string[]): boolean {
  while (a.length > 0 && a[0] === b[0]) {
    a.shift();
    b.shift();
  }
  while (a.length > 0 && a.at(-1) === b.at(-1)) {
    a.pop();
    b.pop();
  }
  const swapped = a.length === 2 && b.length === 2 && a[0] === b[1] && a[1] === b[0];
  return swapped || (a.length <= 1 && b.length <= 1);
}

const letters = (name: string) => name.replace(/\P{L}/gu, "").toLowerCase();

const quote = (name: string) => JSON.stringify(name.slice(0, 40));

function nameOf(parameter: string): string {
  const [name = ""] = parameter.split("=", 1);
  return decode(name) ?? name;
}

function decode(text: string): string | undefined {
  try {
    return decodeURIComponent(text.replaceAll("+", " "));
  } catch {
    return undefined;
  }
}
