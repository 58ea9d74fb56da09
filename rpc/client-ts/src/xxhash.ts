const P1 = 0x9e3779b185ebca87n;
const P2 = 0xc2b2ae3d27d4eb4fn;
const P3 = 0x165667b19e3779f9n;
const P4 = 0x85ebca77c2b2ae63n;
const P5 = 0x27d4eb2f165667c5n;

const wrap = (n: bigint) => BigInt.asUintN(64, n);
const rotate = (n: bigint, bits: bigint) => wrap(n << bits) | (wrap(n) >> (64n - bits));
const mix = (sum: bigint, lane: bigint) => wrap(rotate(sum + lane * P2, 31n) * P1);

/** Returns XXH64 with the seed 0, which maps a tenant to its partition. */
export function xxhash64(text: string): bigint {
  const bytes = Buffer.from(text);
  let at = 0;
  let h = P5;
  if (bytes.length >= 32) {
    let [a, b, c, d] = [P1 + P2, P2, 0n, -P1];
    for (; at + 32 <= bytes.length; at += 32) {
      a = mix(a, bytes.readBigUInt64LE(at));
      b = mix(b, bytes.readBigUInt64LE(at + 8));
      c = mix(c, bytes.readBigUInt64LE(at + 16));
      d = mix(d, bytes.readBigUInt64LE(at + 24));
    }
    h = rotate(a, 1n) + rotate(b, 7n) + rotate(c, 12n) + rotate(d, 18n);
    for (const sum of [a, b, c, d]) h = wrap((h ^ mix(0n, sum)) * P1 + P4);
  }
  h += BigInt(bytes.length);
  for (; at + 8 <= bytes.length; at += 8) {
    h = rotate(h ^ mix(0n, bytes.readBigUInt64LE(at)), 27n) * P1 + P4;
  }
  for (; at + 4 <= bytes.length; at += 4) {
    h = rotate(h ^ (BigInt(bytes.readUInt32LE(at)) * P1), 23n) * P2 + P3;
  }
  for (const byte of bytes.subarray(at)) h = rotate(h ^ (BigInt(byte) * P5), 11n) * P1;
  h = wrap(h);
  h = wrap((h ^ (h >> 33n)) * P2);
  h = wrap((h ^ (h >> 29n)) * P3);
  return h ^ (h >> 32n);
}
