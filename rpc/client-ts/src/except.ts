// The exceptions of roles and plans. rpc/internal/decision/except.go has the same rules, with their
// reasons.

import { Patterns } from "./patterns.js";

/** White space, and invisible characters. */
const BLANKS = /[\p{White_Space}\p{Cc}\p{Cf}\p{Default_Ignorable_Code_Point}\u2800]+/gu;
const SEPARATORS = /[,;\n\r\t\u060c\u061b\u3001\uff0c\uff1b]/;

/** One meaning of an exception. */
interface Meaning {
  /** It has no blanks, and no ASCII capitals. */
  pattern: string;
  /** In an operation with a space, it may continue a name, like the end of "DELETE *.json". */
  mayContinueName: boolean;
}

/** Returns each meaning of a text: the whole, its parts, and their words. */
function meanings(text: string): Meaning[] {
  const parts = text.split(SEPARATORS).filter((part) => part !== "");
  const names = new Set([text, ...parts].map(plain));
  const words = parts.flatMap((part) => part.split(BLANKS).map(plain));
  const more = words.filter((word) => /[^*]/.test(word) && !names.has(word));
  return [
    ...[...names].map((pattern) => ({ pattern, mayContinueName: false })),
    ...more.map((pattern) => ({ pattern, mayContinueName: pattern.startsWith("*") })),
  ];
}

/** The exceptions of a role or a plan. */
export class Exceptions {
  readonly #simple: Patterns;
  /** These have a star before their end. */
  readonly #others: Meaning[];

  constructor(texts: readonly string[]) {
    const all = texts.flatMap(meanings);
    const isSimple = ({ pattern }: Meaning) => !pattern.slice(0, -1).includes("*");
    this.#simple = new Patterns(all.filter(isSimple).map(({ pattern }) => pattern));
    this.#others = all.filter((meaning) => !isSimple(meaning));
  }

  cover(operation: string): boolean {
    const name = plain(operation);
    const hasSpace = operation.includes(" ");
    const fits = (m: Meaning) => !(m.mayContinueName && hasSpace) && matches(m.pattern, name);
    return this.#simple.covers(name) || this.#others.some(fits);
  }
}

function plain(text: string): string {
  if (/^[!-~]*$/.test(text)) return text.toLowerCase();
  return text.replace(BLANKS, "").replace(/[A-Z]+/g, (capitals) => capitals.toLowerCase());
}

/**
 * Compares a pattern with a name. Each "*" stands for any text. The first match of each part leaves
 * the most room for the rest, so one pass is enough.
 */
function matches(pattern: string, name: string): boolean {
  let star = pattern.indexOf("*");
  if (star < 0) return pattern === name;
  if (!name.startsWith(pattern.slice(0, star))) return false;
  let rest = name.slice(star);
  for (;;) {
    const start = star + 1;
    star = pattern.indexOf("*", start);
    if (star < 0) return rest.endsWith(pattern.slice(start));
    const part = pattern.slice(start, star);
    const found = rest.indexOf(part);
    if (found < 0) return false;
    rest = rest.slice(found + part.length);
  }
}
