export const NEWEST_RELEASE = "082b49f";

/** The commits that users may run, oldest first. Each has a folder beside this file. */
export const RELEASES: readonly string[] = ["c681ab2", "3cde86f", "09f2954", "f0dddec", "ac4463c", NEWEST_RELEASE];
