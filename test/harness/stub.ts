/** Any part of `T`, at every depth. A method may return a part of its result. */
type Part<T> = T extends (...args: infer Args) => infer Result
  ? (...args: Args) => Result extends void ? unknown : Part<Result>
  : T extends Promise<infer Value>
    ? Promise<Part<Value>>
    : T extends object
      ? { [Name in keyof T]?: Part<T[Name]> }
      : T;

/**
 * Returns `members` itself as a `T`, for code that uses only these members. The other members are undefined.
 * The compiler checks the given members against `T`, which it does not do in a forced cast.
 */
export function stub<T>(members: NoInfer<Part<T>>): T {
  return members as T;
}
