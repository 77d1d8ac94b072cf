/* Preloaded into a node, so that a small database behaves like a large one: the processes that do
 * bulk I/O wait for each page that they read or write. Other processes see a fast disk.
 *
 * The variable PAGE_DELAY names a file that holds the delay in microseconds as a native integer. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PAGE_BYTES = 8192 };

static const char *const BULK_TITLES[] = {"checkpointer", "startup", "sending backup", "pg_rewind"};

/* PostgreSQL overwrites its first argument with the process title. */
static const char *title = "";
static const volatile uint32_t *page_us;

__attribute__((constructor)) static void map_delay(int count, char **arguments) {
    const char *path = getenv("PAGE_DELAY");
    int file = path && count > 0 ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return;
    void *mapped = mmap(NULL, sizeof *page_us, PROT_READ, MAP_SHARED, file, 0);
    page_us = mapped == MAP_FAILED ? NULL : mapped;
    title = arguments[0];
    close(file);
}

static ssize_t delayed(ssize_t transferred) {
    int error = errno;
    for (size_t k = 0; page_us && k < sizeof BULK_TITLES / sizeof *BULK_TITLES; k++)
        if (transferred >= PAGE_BYTES && *page_us > 0 && strstr(title, BULK_TITLES[k]))
            usleep(*page_us * (transferred / PAGE_BYTES));
    errno = error;
    return transferred;
}

/* A server uses this call to copy a WAL segment, whose size does not depend on the database. */
ssize_t write(int file, const void *buffer, size_t size) {
    ssize_t written = syscall(SYS_write, file, buffer, size);
    return strstr(title, "pg_rewind") ? delayed(written) : written;
}

ssize_t pread(int file, void *buffer, size_t size, off_t offset) {
    return delayed(syscall(SYS_pread64, file, buffer, size, offset));
}

ssize_t pwrite(int file, const void *buffer, size_t size, off_t offset) {
    return delayed(syscall(SYS_pwrite64, file, buffer, size, offset));
}
