/** How often the node checks what to do about its seat. */
export const LOOK_MS = 1_000;
/** Shorter interval for a node that waits for something soon after its start: mostly it waits for nodes that start with it. */
export const EARLY_LOOK_MS = 200;
export const EARLY_MS = 15_000;
/** Time limit for the steward's own proposals. Its next look comes a second later anyway. */
export const STEWARD_TIMEOUT_MS = 5_000;
