const warned = new Set<string>();
const MAX_WARNED = 1000; // names may come from a user's input

/** Returns a function that warns about each option that is not in `names`, once per name. `owner` has the options. */
export function optionChecker(owner: string, names: readonly string[]): (options: object) => void {
  const known = new Set(names);
  return (options) => {
    for (const name in options) {
      if (known.has(name) || warned.has(name) || warned.size >= MAX_WARNED) continue;
      warned.add(name);
      const message = `${owner} has no option ${JSON.stringify(name)} and ignores it; it has ${names.join(", ")}`;
      process.emitWarning(message, { type: "RlstoreWarning", code: "unknown-option" });
    }
  };
}

/** Returns a function that emits each message once, as a process warning. */
export function warnOnce(code: string): (message: string) => void {
  const seen = new Set<string>();
  return (message) => {
    if (!seen.has(message)) process.emitWarning(message, { type: "RlstoreWarning", code });
    seen.add(message);
  };
}
