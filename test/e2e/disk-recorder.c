// Preloaded into a node, this appends each change to the files below RECORDED_DIR to the file DISK_TRACE, in the order in which
// the changes happen (disk-trace.ts reads it). Once the file KILL_ORDER exists, the process gets SIGKILL in its next sync: it then
// leaves data that the kernel has and the disk has not, and no change is missing from the trace.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

// In the order of KINDS in disk-trace.ts.
enum kind { CREATE, MKDIR, REMOVE, RENAME, WRITE, TRUNCATE, ALLOCATE, SYNC, SYNC_WRITE };

// The path follows, and then the bytes.
struct head {
  uint32_t kind, path_bytes;
  uint64_t inode, at, bytes;
};

// Held from before a change until it is in the trace.
static pthread_mutex_t order = PTHREAD_MUTEX_INITIALIZER;
static const char *root, *kill_order;
static size_t root_bytes;
static int trace = -1;

__attribute__((constructor)) static void begin(void) {
  const char *path = getenv("DISK_TRACE");
  root = getenv("RECORDED_DIR");
  kill_order = getenv("KILL_ORDER");
  if (!path || !root || !kill_order) abort();
  root_bytes = strlen(root);
  trace = syscall(SYS_openat, AT_FDCWD, path, O_WRONLY | O_APPEND | O_CLOEXEC);
  if (trace < 0) abort();
}

static void lock(void) { pthread_mutex_lock(&order); }
static void unlock(void) { pthread_mutex_unlock(&order); }
static uint64_t trace_bytes(void) { return lseek64(trace, 0, SEEK_END); }

// SQLite changes its -shm files through mmap, and builds them anew after a crash.
static int is_recorded(const char *path) {
  if (trace < 0 || strncmp(path, root, root_bytes) != 0 || strstr(path + root_bytes, "-shm")) return 0;
  return path[root_bytes] == '/' || path[root_bytes] == 0;
}

static void path_of_file(int file, char *path) {
  char link[32];
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  const ssize_t size = readlink(link, path, PATH_MAX - 1);
  path[size < 0 ? 0 : size] = 0;
}

// It asks the kernel each time, because libuv closes files without the C library. Signal handlers write to pipes: no lock here.
static int is_recorded_file(int file, char *path, uint64_t *inode) {
  struct stat64 found;
  if (fstat64(file, &found) != 0 || !(S_ISREG(found.st_mode) || S_ISDIR(found.st_mode))) return 0;
  *inode = found.st_ino;
  path_of_file(file, path);
  return is_recorded(path);
}

static int is_recorded_name(int folder, const char *name, char *path) {
  path[0] = 0;
  if (name[0] != '/') {
    if (folder != AT_FDCWD) path_of_file(folder, path);
    else if (!getcwd(path, PATH_MAX)) return 0;
    strncat(path, "/", PATH_MAX - 1 - strlen(path));
  }
  strncat(path, name, PATH_MAX - 1 - strlen(path));
  return is_recorded(path);
}

static uint64_t inode_at(const char *path) {
  struct stat64 found;
  return stat64(path, &found) == 0 ? found.st_ino : 0;
}

static void append(const void *bytes, size_t size) {
  if (size > 0 && syscall(SYS_write, trace, bytes, size) != (long)size) abort();
}

// The caller appends `bytes` more.
static void record(enum kind kind, const char *path, uint64_t inode, uint64_t at, uint64_t bytes) {
  const struct head head = {kind, strlen(path + root_bytes), inode, at, bytes};
  append(&head, sizeof head);
  append(path + root_bytes, head.path_bytes);
}

// A sync takes time, and now and then a long time, so that whatever doesn't wait for it overtakes it.
static void finish_sync(enum kind kind, const char *path, uint64_t inode, uint64_t began) {
  usleep(random() % 32 == 0 ? 30000 : 500 + random() % 2000);
  lock();
  if (access(kill_order, F_OK) == 0) {
    kill(getpid(), SIGKILL);
    for (;;) pause();
  }
  record(kind, path, inode, began, 0);
  unlock();
}

static int sync_file(long call, int file) {
  char path[PATH_MAX];
  uint64_t inode;
  if (!is_recorded_file(file, path, &inode)) return syscall(call, file);
  lock();
  const uint64_t began = trace_bytes();
  unlock();
  const int result = syscall(call, file);
  if (result == 0) finish_sync(SYNC, path, inode, began);
  return result;
}

int fsync(int file) { return sync_file(SYS_fsync, file); }
int fdatasync(int file) { return sync_file(SYS_fdatasync, file); }

// A negative `at` stands for the file's position.
static ssize_t write_parts(int file, const struct iovec *parts, int count, off64_t at) {
  char path[PATH_MAX];
  uint64_t inode;
  const int is_ours = is_recorded_file(file, path, &inode);
  if (is_ours) lock();
  const ssize_t written = at < 0 ? syscall(SYS_writev, file, parts, count) : syscall(SYS_pwritev, file, parts, count, at, 0);
  if (!is_ours) return written;
  if (written <= 0) return unlock(), written;
  const uint64_t began = trace_bytes();
  record(WRITE, path, inode, at < 0 ? lseek64(file, 0, SEEK_CUR) - written : at, written);
  for (size_t left = written; left > 0; parts++) {
    const size_t size = parts->iov_len < left ? parts->iov_len : left;
    append(parts->iov_base, size);
    left -= size;
  }
  unlock();
  if (fcntl(file, F_GETFL) & O_DSYNC) finish_sync(SYNC_WRITE, path, inode, began);
  return written;
}

#define ONE_PART (&(struct iovec){(void *)bytes, size})
ssize_t write(int file, const void *bytes, size_t size) { return write_parts(file, ONE_PART, 1, -1); }
ssize_t pwrite(int file, const void *bytes, size_t size, off_t at) { return write_parts(file, ONE_PART, 1, at); }
ssize_t pwrite64(int file, const void *bytes, size_t size, off64_t at) { return write_parts(file, ONE_PART, 1, at); }
ssize_t writev(int file, const struct iovec *parts, int count) { return write_parts(file, parts, count, -1); }
ssize_t pwritev(int file, const struct iovec *parts, int count, off_t at) { return write_parts(file, parts, count, at); }
ssize_t pwritev64(int file, const struct iovec *parts, int count, off64_t at) { return write_parts(file, parts, count, at); }

// Evaluates `call`, which returns 0 if it has changed the size of `file`.
#define RESIZE(kind, size, call)                           \
  char path[PATH_MAX];                                     \
  uint64_t inode;                                          \
  if (!is_recorded_file(file, path, &inode)) return call;  \
  lock();                                                  \
  const int result = call;                                 \
  if (result == 0) record(kind, path, inode, size, 0);     \
  return unlock(), result

int ftruncate(int file, off_t size) { RESIZE(TRUNCATE, size, REAL(ftruncate)(file, size)); }
int ftruncate64(int file, off64_t size) { RESIZE(TRUNCATE, size, REAL(ftruncate64)(file, size)); }
int posix_fallocate(int file, off_t at, off_t size) { RESIZE(ALLOCATE, at + size, REAL(posix_fallocate)(file, at, size)); }
int posix_fallocate64(int file, off64_t at, off64_t size) { RESIZE(ALLOCATE, at + size, REAL(posix_fallocate64)(file, at, size)); }

static int open_name(int folder, const char *name, int flags, mode_t mode) {
  char path[PATH_MAX];
  if (!(flags & (O_CREAT | O_TRUNC)) || !is_recorded_name(folder, name, path)) return syscall(SYS_openat, folder, name, flags, mode);
  lock();
  const uint64_t before = inode_at(path);
  const int file = syscall(SYS_openat, folder, name, flags, mode);
  if (file >= 0 && !before) record(CREATE, path, inode_at(path), 0, 0);
  if (file >= 0 && before && (flags & O_TRUNC)) record(TRUNCATE, path, before, 0, 0);
  return unlock(), file;
}

#define OPEN(folder)                                                                                      \
  va_list more;                                                                                           \
  va_start(more, flags);                                                                                  \
  const mode_t mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(more, mode_t) : 0;   \
  va_end(more);                                                                                           \
  return open_name(folder, name, flags, mode)

int open(const char *name, int flags, ...) { OPEN(AT_FDCWD); }
int open64(const char *name, int flags, ...) { OPEN(AT_FDCWD); }
int openat(int folder, const char *name, int flags, ...) { OPEN(folder); }
int openat64(int folder, const char *name, int flags, ...) { OPEN(folder); }

// Evaluates `call`, which returns 0 if it has made or removed `name` in `folder`.
#define NAME(kind, call)                                      \
  char path[PATH_MAX];                                        \
  if (!is_recorded_name(folder, name, path)) return call;     \
  lock();                                                     \
  const int result = call;                                    \
  if (result == 0) record(kind, path, inode_at(path), 0, 0);  \
  return unlock(), result

int mkdirat(int folder, const char *name, mode_t mode) { NAME(MKDIR, syscall(SYS_mkdirat, folder, name, mode)); }
int unlinkat(int folder, const char *name, int flags) { NAME(REMOVE, syscall(SYS_unlinkat, folder, name, flags)); }
int mkdir(const char *name, mode_t mode) { return mkdirat(AT_FDCWD, name, mode); }
int unlink(const char *name) { return unlinkat(AT_FDCWD, name, 0); }
int rmdir(const char *name) { return unlinkat(AT_FDCWD, name, AT_REMOVEDIR); }
int remove(const char *name) { return unlink(name) == 0 ? 0 : errno == EISDIR ? rmdir(name) : -1; }

int renameat(int folder, const char *name, int new_folder, const char *new_name) {
  char path[PATH_MAX], new_path[PATH_MAX];
  if (!is_recorded_name(folder, name, path) || !is_recorded_name(new_folder, new_name, new_path))
    return REAL(renameat)(folder, name, new_folder, new_name);
  lock();
  const int result = REAL(renameat)(folder, name, new_folder, new_name);
  if (result == 0) {
    record(RENAME, path, 0, 0, strlen(new_path + root_bytes));
    append(new_path + root_bytes, strlen(new_path + root_bytes));
  }
  return unlock(), result;
}

int rename(const char *name, const char *new_name) { return renameat(AT_FDCWD, name, AT_FDCWD, new_name); }
