// Reads the members of a value as the rules of decisions do (rpc/internal/decision).

/** Digits is a JSON number. JavaScript's own would round large IDs and amounts. */
class Digits {
  constructor(readonly text: string) {}
}

export type Members = Record<string, unknown>;

/** parse returns the members of a JSON value. Only an object has any. */
export function parse(json: string): Members {
  const numbers: Digits[] = [];
  const indexed = json.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, (token) => {
    if (token.startsWith('"')) return token;
    numbers.push(new Digits(token));
    return String(numbers.length - 1);
  });
  return JSON.parse(indexed, (_, v) => (typeof v === "number" ? numbers[v] : v)) ?? {};
}

/** texts returns an array of strings, or undefined for any other value. */
function texts(value: unknown): string[] | undefined {
  return Array.isArray(value) && value.every((v) => typeof v === "string") ? value : undefined;
}

/** names returns permissions or exceptions. Null stands for none. */
export function names(value: unknown): string[] | undefined {
  if (value === null) return [];
  return Array.isArray(value) ? texts(value.filter((name) => name !== null)) : undefined;
}

const decimal = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;

/** amount returns the digits of a number, which may stand in a string. */
export function amount(value: unknown): string | undefined {
  const text = value instanceof Digits ? value.text : value;
  return typeof text === "string" && decimal.test(text) ? text : undefined;
}

const maxZeros = 64;

/** identifier returns a string or a whole number as a key, and "" for a missing value. */
export function identifier(value: unknown): string | undefined {
  if (value == null) return "";
  if (typeof value === "string") return value;
  if (!(value instanceof Digits)) return undefined;
  const [, sign, whole = "", fraction = "", exponent = "0"] = decimal.exec(value.text) ?? [];
  const digits = (whole + fraction).replace(/0+$/, "");
  if (!digits) return "0";
  const zeros = whole.length + Number(exponent) - digits.length;
  if (zeros < 0 || zeros > maxZeros) return undefined;
  return sign + digits.replace(/^0+/, "") + "0".repeat(zeros);
}

/** truth reads a value such as true, 1, or "f". It returns undefined for an unclear one. */
export function truth(value: unknown): boolean | undefined {
  if (value == null || typeof value === "boolean") return value === true;
  const number = amount(value);
  const word = identifier(number ? new Digits(number) : value)?.toLowerCase() ?? "";
  if (["true", "t", "yes", "y", "on", "1"].includes(word)) return true;
  return ["false", "f", "no", "n", "off", "0"].includes(word) ? false : undefined;
}

export const maxRoles = 200;

/** roleKeys returns the distinct roles of a status, or undefined if they are unusable. */
export function roleKeys(status: Members): string[] | undefined {
  const roles = status.roles ?? [];
  if (!Array.isArray(roles)) return undefined;
  const keys = texts([...new Set(roles.map(identifier))].filter((key) => key !== ""));
  return keys && keys.length <= maxRoles ? keys : undefined;
}

/** isKey reports whether a node accepts a text as a key. */
export function isKey(text: string): boolean {
  return !/^\.{0,2}$|\p{Cc}/u.test(text) && new TextEncoder().encode(text).length <= 512;
}
