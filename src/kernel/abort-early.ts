/** An option for zod's `safeParse`: stop at the first invalid item of a list. Otherwise zod creates an error for each item, which takes
 *  gigabytes if a list has millions of numbers instead of objects. zod uses this option in its own `validate`, but its types omit it. */
export const ABORT_EARLY: { readonly abortEarly: true; readonly jitless?: boolean } = { abortEarly: true };
