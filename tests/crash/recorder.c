/* Records all changes that a program makes to the files in one directory.

   tests/crash/recording.py builds this library, and LD_PRELOAD loads it into a server: so the server
   under test is unmodified, compiled code and SQLite included. The record contains when each sync
   began and ended. From this, the test computes the files that a power failure could leave.

   No sync reaches the real disk. On request, calls fail, or the process is killed before one. */

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* The numbers of the kinds and the layouts are repeated in recording.py. */
enum { OPENED = 1, WRITTEN, TRUNCATED, SYNC_BEGAN, SYNC_ENDED, SYNC_FAILED, MADE, REMOVED, RENAMED };

struct entry {
    uint32_t kind, file;
    uint64_t offset;
    uint64_t size;
};

/* Shared with the test, which may modify it at any time. */
struct control {
    int32_t full;          /* writes fail with ENOSPC */
    int32_t failing_syncs; /* the number of syncs that fail with EIO */
    int32_t passing_syncs; /* the number of syncs that succeed before these */
    int32_t failing_writes;
    int32_t ignored_syncs; /* syncs do nothing, and succeed */
    int32_t delay;         /* the maximum duration of a sync in microseconds */
    int32_t stalled;       /* 1: syncs do not end; the recorder makes it 2 when one waits */
    int32_t calls_left;    /* kill the process before this call; 0 for never */
    char fatal[32];        /* count only calls for paths that contain this text */
};

#define FILES 4096

static struct {
    uint32_t number;
    char *path;
} opened[FILES];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct control *control;
static const char *root;
static size_t root_length;
static int tape = -1;
static uint32_t last_number;

/* A fork calls this itself, since its parent has started without the variables. */
__attribute__((constructor)) void start_recorder(void)
{
    const char *path = getenv("RECORDER_CONTROL");
    int descriptor;
    root = getenv("RECORDER_ROOT");
    if (!path || !root)
        return;
    root_length = strlen(root);
    descriptor = syscall(SYS_openat, AT_FDCWD, path, O_RDWR | O_CLOEXEC, 0);
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0);
    syscall(SYS_close, descriptor);
    path = getenv("RECORDER_TAPE");
    tape = syscall(SYS_openat, AT_FDCWD, path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (control == MAP_FAILED || tape < 0)
        abort();
    /* the programs that the server starts are not recorded */
    unsetenv("LD_PRELOAD");
}

static int is_recorded(const char *path)
{
    size_t length = strlen(path);
    /* SQLite writes this file through a mapping, and never needs it after a crash */
    if (length > 4 && !strcmp(path + length - 4, "-shm"))
        return 0;
    /* these files only occupy space */
    if (length > 7 && !strcmp(path + length - 7, "reserve"))
        return 0;
    return tape >= 0 && !strncmp(path, root, root_length) &&
           (path[root_length] == '/' || !path[root_length]);
}

static uint32_t number_of(int descriptor)
{
    return descriptor >= 0 && descriptor < FILES ? opened[descriptor].number : 0;
}

static void record(uint32_t kind, uint32_t file, uint64_t offset, const void *data, size_t size)
{
    struct entry entry = {kind, file, offset, size};
    struct iovec parts[2] = {{&entry, sizeof entry}, {(void *)data, size}};
    if (syscall(SYS_writev, tape, parts, 2) != (long)(sizeof entry + size))
        abort();
}

/* Call with the lock held, before each change. */
static void count(const char *path)
{
    if (control->calls_left && strstr(path, control->fatal) && !--control->calls_left) {
        kill(getpid(), SIGKILL);
        for (;;)
            pause();
    }
}

static int fail(int number)
{
    errno = number;
    return -1;
}

/* files */

static int open_file(int directory, const char *path, int flags, mode_t mode)
{
    int descriptor, new = 0;
    if (directory != AT_FDCWD || !is_recorded(path))
        return syscall(SYS_openat, directory, path, flags, mode);
    pthread_mutex_lock(&lock);
    if (flags & O_CREAT && syscall(SYS_faccessat, AT_FDCWD, path, F_OK)) {
        new = 1;
        count(path);
    }
    descriptor = syscall(SYS_openat, directory, path, flags, mode);
    if (descriptor >= FILES)
        abort();
    if (descriptor >= 0) {
        opened[descriptor].number = ++last_number;
        opened[descriptor].path = strdup(path);
        record(OPENED, last_number, new, path, strlen(path));
        if (flags & O_TRUNC && !new)
            record(TRUNCATED, last_number, 0, NULL, 0);
    }
    pthread_mutex_unlock(&lock);
    return descriptor;
}

#define OPEN(name, ...)                                 \
    {                                                   \
        mode_t mode = 0;                                \
        if (flags & (O_CREAT | __O_TMPFILE)) {          \
            va_list rest;                               \
            va_start(rest, flags);                      \
            mode = va_arg(rest, mode_t);                \
            va_end(rest);                               \
        }                                               \
        return open_file(__VA_ARGS__, path, flags, mode); \
    }

int open(const char *path, int flags, ...) OPEN(open, AT_FDCWD)
int open64(const char *path, int flags, ...) OPEN(open64, AT_FDCWD)
int openat(int directory, const char *path, int flags, ...) OPEN(openat, directory)
int openat64(int directory, const char *path, int flags, ...) OPEN(openat64, directory)
int __open_2(const char *path, int flags) { return open_file(AT_FDCWD, path, flags, 0); }
int __open64_2(const char *path, int flags) { return open_file(AT_FDCWD, path, flags, 0); }

int close(int descriptor)
{
    if (number_of(descriptor)) {
        pthread_mutex_lock(&lock);
        opened[descriptor].number = 0;
        free(opened[descriptor].path);
        pthread_mutex_unlock(&lock);
    }
    return syscall(SYS_close, descriptor);
}

static ssize_t write_file(int descriptor, const void *data, size_t size, off_t offset)
{
    ssize_t written;
    pthread_mutex_lock(&lock);
    count(opened[descriptor].path);
    if (control->failing_writes) {
        control->failing_writes--;
        pthread_mutex_unlock(&lock);
        return fail(EIO);
    }
    if (control->full) {
        /* a full disk takes a part of the data first */
        size = control->full++ & 1 ? size / 2 : 0;
        if (!size) {
            pthread_mutex_unlock(&lock);
            return fail(ENOSPC);
        }
    }
    written = syscall(SYS_pwrite64, descriptor, data, size, offset);
    if (written > 0)
        record(WRITTEN, number_of(descriptor), offset, data, written);
    pthread_mutex_unlock(&lock);
    return written;
}

ssize_t pwrite64(int descriptor, const void *data, size_t size, off64_t offset)
{
    if (!number_of(descriptor))
        return syscall(SYS_pwrite64, descriptor, data, size, offset);
    return write_file(descriptor, data, size, offset);
}

ssize_t pwrite(int descriptor, const void *data, size_t size, off_t offset)
{
    return pwrite64(descriptor, data, size, offset);
}

ssize_t write(int descriptor, const void *data, size_t size)
{
    off_t offset;
    ssize_t written;
    if (!number_of(descriptor))
        return syscall(SYS_write, descriptor, data, size);
    offset = syscall(SYS_lseek, descriptor, 0, SEEK_CUR);
    written = write_file(descriptor, data, size, offset);
    if (written > 0)
        syscall(SYS_lseek, descriptor, offset + written, SEEK_SET);
    return written;
}

int ftruncate64(int descriptor, off64_t size)
{
    int result;
    if (!number_of(descriptor))
        return syscall(SYS_ftruncate, descriptor, size);
    pthread_mutex_lock(&lock);
    count(opened[descriptor].path);
    result = syscall(SYS_ftruncate, descriptor, size);
    if (!result)
        record(TRUNCATED, number_of(descriptor), size, NULL, 0);
    pthread_mutex_unlock(&lock);
    return result;
}

int ftruncate(int descriptor, off_t size)
{
    return ftruncate64(descriptor, size);
}

/* syncs */

static int sync_file(uint32_t number)
{
    int failed;
    pthread_mutex_lock(&lock);
    if (control->ignored_syncs) {
        pthread_mutex_unlock(&lock);
        return 0;
    }
    record(SYNC_BEGAN, number, 0, NULL, 0);
    pthread_mutex_unlock(&lock);
    if (control->delay)
        usleep(rand() % control->delay);
    while (__sync_val_compare_and_swap(&control->stalled, 1, 2))
        usleep(1000);
    pthread_mutex_lock(&lock);
    /* sync(2) reports no errors; a later sync of the file does */
    failed = number && control->failing_syncs > 0;
    if (failed && control->passing_syncs > 0) {
        control->passing_syncs--;
        failed = 0;
    }
    control->failing_syncs -= failed;
    record(failed ? SYNC_FAILED : SYNC_ENDED, number, 0, NULL, 0);
    pthread_mutex_unlock(&lock);
    return failed ? fail(EIO) : 0;
}

int fdatasync(int descriptor)
{
    uint32_t number = number_of(descriptor);
    return number ? sync_file(number) : syscall(SYS_fdatasync, descriptor);
}

int fsync(int descriptor)
{
    uint32_t number = number_of(descriptor);
    return number ? sync_file(number) : syscall(SYS_fsync, descriptor);
}

void sync(void)
{
    if (tape >= 0)
        sync_file(0);
}

int syncfs(int descriptor)
{
    return tape >= 0 ? sync_file(0) : syscall(SYS_syncfs, descriptor);
}

/* names */

static int change(uint32_t kind, const char *path, mode_t mode)
{
    int result;
    int recorded = is_recorded(path);
    if (recorded) {
        pthread_mutex_lock(&lock);
        count(path);
    }
    if (kind == MADE)
        result = syscall(SYS_mkdirat, AT_FDCWD, path, mode);
    else
        result = syscall(SYS_unlinkat, AT_FDCWD, path, mode);
    if (recorded) {
        if (!result)
            record(kind, 0, 0, path, strlen(path));
        pthread_mutex_unlock(&lock);
    }
    return result;
}

int mkdir(const char *path, mode_t mode) { return change(MADE, path, mode); }
int rmdir(const char *path) { return change(REMOVED, path, AT_REMOVEDIR); }
int unlink(const char *path) { return change(REMOVED, path, 0); }

int rename(const char *path, const char *new)
{
    int result;
    int recorded = is_recorded(path);
    if (recorded) {
        pthread_mutex_lock(&lock);
        count(path);
    }
    result = syscall(SYS_renameat2, AT_FDCWD, path, AT_FDCWD, new, 0);
    if (recorded) {
        if (!result) {
            char both[8192];
            size_t length = strlen(path) + 1, whole = length + strlen(new);
            if (whole >= sizeof both)
                abort();
            strcpy(both, path);
            strcpy(both + length, new);
            record(RENAMED, 0, 0, both, whole);
        }
        pthread_mutex_unlock(&lock);
    }
    return result;
}
