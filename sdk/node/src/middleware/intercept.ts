export type Method = (...args: unknown[]) => unknown;
type Handler = (proceed: Method, name: string, args: unknown[]) => unknown;

/** Sends the calls of some methods through `handle`. It returns a function that undoes that. */
export function intercept(target: object, names: string[], handle: Handler): () => void {
  const originals = Object.fromEntries(names.map((name) => [name, Reflect.get(target, name) as Method]));
  for (const [name, method] of Object.entries(originals)) {
    if (method) Reflect.set(target, name, (...args: unknown[]) => handle(() => method.apply(target, args), name, args));
  }
  return () => Object.assign(target, originals);
}
