/** The prefix of the reason of each write by `restore --bucket`. Nodes use it to distinguish restored values from clients' writes. */
export const RESTORED = "restored from a backup as of ";
