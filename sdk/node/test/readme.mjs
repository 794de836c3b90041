import { readFileSync } from "node:fs";

/** Returns the README's first block of code that contains `text`. */
export function blockWith(text) {
  const blocks = readFileSync(new URL("../README.md", import.meta.url), "utf8").matchAll(/```\w+\n(.*?)```/gs);
  return Array.from(blocks, (match) => match[1]).find((code) => code.includes(text));
}
