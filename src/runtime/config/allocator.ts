// The settings of glibc's allocator for a node. glibc reads them only when a process starts, so whoever starts the node
// must set them. The Containerfile and the systemd unit repeat them. Other C libraries ignore them.

export const ALLOCATOR_VARIABLES: Readonly<Record<string, string>> = {
  // This fixes the default. Otherwise glibc raises its thresholds whenever a large block is freed, and then keeps up to
  // 64 MiB at the end of each arena.
  MALLOC_TRIM_THRESHOLD_: "131072",
  // Larger blocks get pages of their own, which return to the system when they are freed. With the default of 128 KiB, a burst of
  // reads from sockets leaves holes of 20 MB or more in the heap.
  MALLOC_MMAP_THRESHOLD_: "16384",
  // With an arena for each thread, memory that one thread has freed is of no use to the others.
  MALLOC_ARENA_MAX: "1",
};

/** Adds the variables that the user hasn't set. glibc itself prefers a value in GLIBC_TUNABLES to these variables. */
export function withAllocatorDefaults(
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string | undefined> {
  return { ...ALLOCATOR_VARIABLES, ...environment };
}
