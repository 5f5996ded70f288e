/** Begins the reason of each write of `restore --bucket`, by which a node tells a restored value from one that a client has written. */
export const RESTORED = "restored from a backup as of ";
