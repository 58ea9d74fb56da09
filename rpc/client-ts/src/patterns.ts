/** A set of names, such as the permissions of a role. A "*" at the end of one stands for any text. */
export class Patterns {
  readonly #names: Set<string>;
  /** They are sorted, and none begins with another. So only the last one up to a name can fit. */
  readonly #prefixes: string[] = [];

  constructor(patterns: readonly string[]) {
    this.#names = new Set(patterns.filter((pattern) => !pattern.endsWith("*")));
    const wildcards = patterns.filter((pattern) => pattern.endsWith("*"));
    for (const prefix of wildcards.map((pattern) => pattern.slice(0, -1)).sort()) {
      if (!this.#hasPrefixOf(prefix)) this.#prefixes.push(prefix);
    }
  }

  covers(name: string): boolean {
    return this.#names.has(name) || this.#hasPrefixOf(name);
  }

  #hasPrefixOf(name: string): boolean {
    const prefix = lastUpTo(this.#prefixes, name);
    return prefix !== undefined && name.startsWith(prefix);
  }
}

/** Returns the last of the sorted texts that is not after a name. */
function lastUpTo(sorted: readonly string[], name: string): string | undefined {
  let last: string | undefined;
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const text = sorted[middle] as string;
    if (text > name) {
      high = middle;
    } else {
      last = text;
      low = middle + 1;
    }
  }
  return last;
}
