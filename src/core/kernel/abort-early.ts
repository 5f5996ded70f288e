/** An option for zod's `safeParse`: stop at the first wrong item of a list. Otherwise zod makes an error for each item: some GB of errors
 *  if a list has millions of numbers instead of objects. zod has this option for its own `validate`, but its types leave it out. */
export const ABORT_EARLY: { readonly abortEarly: true; readonly jitless?: boolean } = { abortEarly: true };
