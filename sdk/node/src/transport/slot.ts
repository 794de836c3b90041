const SLOTS = 4096n;

const PRIME1 = 11400714785074694791n;
const PRIME2 = 14029467366897019727n;
const PRIME3 = 1609587929392839161n;
const PRIME4 = 9650029242287828579n;
const PRIME5 = 2870177450012600261n;

/** Returns the slot of a key, as the nodes compute it. Only the text in its first `{…}` counts, if there is any. */
export function slotOf(key: string): number {
  const tag = /^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? key;
  return Number(xxhash64(Buffer.from(tag)) % SLOTS);
}

/** Follows https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md, with seed 0. */
function xxhash64(data: Buffer): bigint {
  let h = PRIME5;
  let at = 0;
  if (data.length >= 32) {
    let lanes = [PRIME1 + PRIME2, PRIME2, 0n, -PRIME1];
    for (; at + 32 <= data.length; at += 32) {
      lanes = lanes.map((lane, i) => round(lane, data.readBigUInt64LE(at + 8 * i)));
    }
    h = [1n, 7n, 12n, 18n].reduce((sum, bits, i) => sum + rotate(lanes[i]!, bits), 0n);
    for (const lane of lanes) h = (h ^ round(0n, lane)) * PRIME1 + PRIME4;
  }
  h += BigInt(data.length);
  for (; at + 8 <= data.length; at += 8) h = rotate(h ^ round(0n, data.readBigUInt64LE(at)), 27n) * PRIME1 + PRIME4;
  if (at + 4 <= data.length) {
    h = rotate(h ^ (BigInt(data.readUInt32LE(at)) * PRIME1), 23n) * PRIME2 + PRIME3;
    at += 4;
  }
  for (const byte of data.subarray(at)) h = rotate(h ^ (BigInt(byte) * PRIME5), 11n) * PRIME1;
  h = uint64(h);
  h = uint64((h ^ (h >> 33n)) * PRIME2);
  h = uint64((h ^ (h >> 29n)) * PRIME3);
  return h ^ (h >> 32n);
}

function round(lane: bigint, word: bigint): bigint {
  return uint64(rotate(lane + word * PRIME2, 31n) * PRIME1);
}

function rotate(value: bigint, bits: bigint): bigint {
  return uint64(value << bits) | (uint64(value) >> (64n - bits));
}

function uint64(value: bigint): bigint {
  return BigInt.asUintN(64, value);
}
