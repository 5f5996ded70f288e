// Preloaded into a node, this is a disk that breaks under its data when it is told to (faults-io.test.ts). The file that
// FAILING_DISK names says what fails, and in which paths: "fsync 2 /data.db" is the second fsync from now of a file whose path has
// that part, "pwrite 1+ /consensus.sqlite$" each write from now on to one whose path ends so. A write with O_DSYNC can fail in two
// more ways: "dwrite" before the file has the bytes, and "dsync" after that. No file: nothing fails. "quota PATH": no file below
// PATH gets any longer, as when a quota is used up.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <unistd.h>

static atomic_int seen;

static int is_below(int file, const char *asked) {
  char link[32], path[4096];
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  const ssize_t size = readlink(link, path, sizeof path - 2);
  if (size < 0) return 0;
  path[size] = '$';
  path[size + 1] = 0;
  return strstr(path, asked) != NULL;
}

static int fails(const char *call, int file) {
  const char *path = getenv("FAILING_DISK");
  FILE *order = path ? fopen(path, "re") : NULL;
  if (!order) return 0;
  char which[8] = "", more = 0, part[256] = "";
  int first = 0;
  const int read = fscanf(order, "%7s %d%c %255s", which, &first, &more, part);
  fclose(order);
  if (read < 4 || strcmp(which, call) != 0 || !is_below(file, part)) return 0;
  const int now = atomic_fetch_add(&seen, 1) + 1;
  if (now != first && !(more == '+' && now > first)) return 0;
  errno = EIO;
  return 1;
}

static int exceeds_quota(int file, off64_t end) {
  const char *path = getenv("FAILING_DISK");
  FILE *order = path ? fopen(path, "re") : NULL;
  if (!order) return 0;
  char below[4096];
  const int read = fscanf(order, "quota %4095s", below);
  fclose(order);
  struct stat now;
  if (read != 1 || fstat(file, &now) != 0 || !S_ISREG(now.st_mode) || now.st_size >= end || !is_below(file, below)) return 0;
  errno = EDQUOT;
  return 1;
}

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

int fsync(int file) { return fails("fsync", file) ? -1 : REAL(fsync)(file); }
int fdatasync(int file) { return fails("fsync", file) ? -1 : REAL(fdatasync)(file); }
ssize_t pwrite64(int file, const void *bytes, size_t size, off64_t at) {
  const int is_durable = (fcntl(file, F_GETFL) & O_DSYNC) != 0;
  if (fails("pwrite", file) || (is_durable && fails("dwrite", file)) || exceeds_quota(file, at + size)) return -1;
  const ssize_t written = REAL(pwrite64)(file, bytes, size, at);
  return written >= 0 && is_durable && fails("dsync", file) ? -1 : written;
}
ssize_t write(int file, const void *bytes, size_t size) {
  return exceeds_quota(file, lseek64(file, 0, SEEK_CUR) + size) ? -1 : REAL(write)(file, bytes, size);
}
