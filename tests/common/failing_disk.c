/* Preloaded into a process: its n-th call that changes something below a directory fails, or is its last.
 *
 * FAILING_UNDER names the directory, FAILING_PAGE a file with three 64-bit numbers that is mapped, so that a test may
 * set them while the process runs: the number of the call (0: none), how it fails, and how many calls there have been.
 * Behind them the first call that was refused is named, with its path.
 *   1  the process ends just before the call, as by kill -9
 *   2  this call fails with EIO
 *   3  from this call on whatever needs room fails with ENOSPC; if it is a write at the end of a file, half of it fits
 *   4  no call that changes something is counted, but each that opens a file or directory: this one fails with EMFILE
 * FAILING_NOTES names a file that gets every call that changes something, a line each, in their order.
 * FAILING_IN names the program where others run before it (setpriv). What that starts is left alone, and so is what the
 * process says to its standard output and error. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

enum { ENDS = 1, FAILS = 2, IS_FULL = 3, NO_DESCRIPTOR = 4 };
enum { AT, HOW, SEEN };
enum { PAGE_BYTES = 4096, TOLD_AT = 64 };
/* What a call does: it changes something, needs room for that, or opens. */
enum { CHANGES, GROWS, OPENS };
/* What becomes of it. */
enum { GOES_ON, REFUSED, GETS_FULL };

static volatile int64_t *page;
static char under[PATH_MAX];
static int notes = -1;

__attribute__((constructor)) static void begin(void) {
    const char *dir = getenv("FAILING_UNDER"), *path = getenv("FAILING_PAGE"), *in = getenv("FAILING_IN");
    if (in && strcmp(in, program_invocation_short_name) != 0)
        return;
    int fd = dir && path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (fd >= 0) {
        const char *noted = getenv("FAILING_NOTES");
        notes = noted ? open(noted, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
        void *mapped = mmap(NULL, PAGE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        close(fd);
        snprintf(under, sizeof under, "%s/", dir);
        page = mapped == MAP_FAILED ? NULL : mapped;
    }
    unsetenv("LD_PRELOAD");
}

/* Names the first call that is refused. */
static void tell(const char *call, const char *path) {
    char *told = (char *)page + TOLD_AT;
    int length = strlen(path);
    if (!told[0])
        snprintf(told, PAGE_BYTES - TOLD_AT, "%s %.*s", call, length - (path[length - 1] == '/'), path);
}

/* Whether this call is to fail; `path` is what it is about, relative to `dir`. */
static int refused(const char *call, int dir, const char *path, int does) {
    if (!page || (page[HOW] == NO_DESCRIPTOR) != (does == OPENS))
        return GOES_ON;
    if (!path && (dir == STDOUT_FILENO || dir == STDERR_FILENO))
        return GOES_ON;
    int kept = errno;
    char whole[2 * PATH_MAX] = "", link[64];
    if (!path || path[0] != '/') {
        snprintf(link, sizeof link, dir == AT_FDCWD ? "/proc/self/cwd" : "/proc/self/fd/%d", dir);
        ssize_t length = readlink(link, whole, PATH_MAX);
        whole[length < 0 ? 0 : length] = 0;
        strcat(whole, "/");
    }
    if (path)
        strncat(whole, path, PATH_MAX - 1);
    errno = kept;
    if (strncmp(whole, under, strlen(under)) != 0)
        return GOES_ON;
    if (notes >= 0) {
        int length = strlen(whole);
        dprintf(notes, "%s %.*s\n", call, length - (whole[length - 1] == '/'), whole);
        errno = kept;
    }
    int64_t number = __atomic_add_fetch(&page[SEEN], 1, __ATOMIC_SEQ_CST), at = page[AT], how = page[HOW];
    if (at == 0 || number < at || (how != IS_FULL && number > at) || (how == IS_FULL && does != GROWS))
        return GOES_ON;
    tell(call, whole);
    if (how == ENDS) {
        kill(getpid(), SIGKILL);
        pause();
    }
    /* A disk takes its time to fail: whoever waits for the write waits by then. */
    prctl(PR_SET_TIMERSLACK, 50000UL); /* sled's threads would oversleep by their long timer slack. */
    usleep(10000);
    errno = how == IS_FULL ? ENOSPC : how == NO_DESCRIPTOR ? EMFILE : EIO;
    return how == IS_FULL && number == at ? GETS_FULL : REFUSED;
}

/* How much of a write still fits when the disk gets full: nothing has to be found for what is overwritten. */
static size_t half(int fd, size_t count, off_t at) {
    struct stat file;
    return fstat(fd, &file) == 0 && at + (off_t)count > file.st_size ? count / 2 : 0;
}

#define NEXT(name)                                                                                                     \
    static __typeof__(&name) next;                                                                                     \
    if (!next)                                                                                                         \
    next = (__typeof__(&name))dlsym(RTLD_NEXT, #name)
#define REPLACED(type, name, parameters, arguments, dir, path, does)                                                   \
    type name parameters {                                                                                             \
        NEXT(name);                                                                                                    \
        return refused(#name, dir, path, does) ? -1 : next arguments;                                                  \
    }
#define WRITES(name, parameters, arguments, at)                                                                        \
    ssize_t name parameters {                                                                                          \
        NEXT(name);                                                                                                    \
        int fate = refused(#name, fd, NULL, GROWS);                                                                    \
        if (fate == GETS_FULL)                                                                                         \
            count = half(fd, count, at);                                                                               \
        return fate == GOES_ON || (fate == GETS_FULL && count > 0) ? next arguments : -1;                              \
    }

WRITES(write, (int fd, const void *bytes, size_t count), (fd, bytes, count), lseek(fd, 0, SEEK_CUR))
WRITES(pwrite, (int fd, const void *bytes, size_t count, off_t at), (fd, bytes, count, at), at)
WRITES(pwrite64, (int fd, const void *bytes, size_t count, off64_t at), (fd, bytes, count, at), at)
REPLACED(ssize_t, writev, (int fd, const struct iovec *parts, int count), (fd, parts, count), fd, NULL, GROWS)
REPLACED(int, ftruncate, (int fd, off_t size), (fd, size), fd, NULL, GROWS)
REPLACED(int, ftruncate64, (int fd, off64_t size), (fd, size), fd, NULL, GROWS)
REPLACED(int, fsync, (int fd), (fd), fd, NULL, CHANGES)
REPLACED(int, fdatasync, (int fd), (fd), fd, NULL, CHANGES)
REPLACED(int, sync_file_range, (int fd, off64_t at, off64_t count, unsigned flags), (fd, at, count, flags), fd, NULL,
         CHANGES)
REPLACED(int, fchmod, (int fd, mode_t mode), (fd, mode), fd, NULL, CHANGES)
REPLACED(int, fchown, (int fd, uid_t user, gid_t group), (fd, user, group), fd, NULL, CHANGES)
REPLACED(int, chmod, (const char *path, mode_t mode), (path, mode), AT_FDCWD, path, CHANGES)
REPLACED(int, chown, (const char *path, uid_t user, gid_t group), (path, user, group), AT_FDCWD, path, CHANGES)
REPLACED(int, lchown, (const char *path, uid_t user, gid_t group), (path, user, group), AT_FDCWD, path, CHANGES)
REPLACED(int, mkdir, (const char *path, mode_t mode), (path, mode), AT_FDCWD, path, GROWS)
REPLACED(int, rmdir, (const char *path), (path), AT_FDCWD, path, CHANGES)
REPLACED(int, unlink, (const char *path), (path), AT_FDCWD, path, CHANGES)
REPLACED(int, unlinkat, (int dir, const char *path, int flags), (dir, path, flags), dir, path, CHANGES)
REPLACED(int, symlink, (const char *to, const char *path), (to, path), AT_FDCWD, path, GROWS)
REPLACED(int, link, (const char *from, const char *path), (from, path), AT_FDCWD, path, GROWS)
REPLACED(int, rename, (const char *from, const char *to), (from, to), AT_FDCWD, from, CHANGES)

DIR *opendir(const char *path) {
    NEXT(opendir);
    return refused("opendir", AT_FDCWD, path, OPENS) ? NULL : next(path);
}

/* A file that is only opened is not changed; one that this makes or empties is. */
static int makes(int dir, const char *path, int flags) {
    int kept = errno;
    int absent = (flags & O_CREAT) && faccessat(dir, path, F_OK, AT_SYMLINK_NOFOLLOW) != 0;
    errno = kept;
    return absent || (flags & O_TRUNC);
}

#define OPENING(name, parameters, dir, path, last, ...)                                                                \
    int name parameters {                                                                                              \
        NEXT(name);                                                                                                    \
        va_list more;                                                                                                  \
        va_start(more, last);                                                                                          \
        mode_t mode = flags & (O_CREAT | __O_TMPFILE) ? va_arg(more, mode_t) : 0;                                      \
        va_end(more);                                                                                                  \
        if (refused(#name, dir, path, OPENS) || (makes(dir, path, flags) && refused(#name, dir, path, GROWS)))         \
            return -1;                                                                                                 \
        return next(__VA_ARGS__, flags, mode);                                                                         \
    }

OPENING(open, (const char *path, int flags, ...), AT_FDCWD, path, flags, path)
OPENING(open64, (const char *path, int flags, ...), AT_FDCWD, path, flags, path)
OPENING(openat, (int dir, const char *path, int flags, ...), dir, path, flags, dir, path)
OPENING(openat64, (int dir, const char *path, int flags, ...), dir, path, flags, dir, path)
