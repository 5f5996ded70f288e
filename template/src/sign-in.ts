// Who the user is. The device remembers the user, so that the page opens without a network.

const TRIAL_ISSUER = import.meta.env.VITE_TRIAL_ISSUER ?? "http://127.0.0.1:7010";

/** Returns the user's id, which is the `sub` of the user's tokens, or null if nobody is signed in. */
export function currentUser(): string | null {
  return localStorage.getItem("user");
}

export function signIn(user: string): void {
  localStorage.setItem("user", user);
  location.reload();
}

export function signOut(): void {
  localStorage.removeItem("user");
  location.reload();
}

let token: string | undefined;

/** The client calls this before each request, and again if a node has refused the token. It may throw while offline. */
export async function accessToken(user: string, wasRefused: boolean): Promise<string | undefined> {
  if (token && !wasRefused) return token;
  // REPLACE THIS FOR PRODUCTION. The trial issuer of `starling dev` signs in anybody, without a password.
  // Get the token from your provider's library here, and call `signIn` with the user's `sub` after its login.
  const response = await fetch(`${TRIAL_ISSUER}/token?name=${encodeURIComponent(user)}`);
  token = (await response.json()).access_token;
  return token;
}
