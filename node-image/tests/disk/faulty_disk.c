/* A disk that fails at the n-th call that changes it, counted over all threads; see crash_points.rs.
 *
 *   FAULT_AT     the number of the call, from 1; 0: none
 *   FAULT_ERRNO  what it fails with; 0: the power goes in the middle of it; -1: the process is
 *                killed before it
 *   FAULT_NOTES  a file of 64-bit numbers that the test shares, see `notes`
 *
 * When the power goes, each file keeps what was synced and a random part of what it has grown by
 * since. Names stay as they are: a rename without a sync of its directory is not undone. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* A descriptor of its own keeps each inode's number from being used again. */
static struct file { ino_t inode; int fd; off_t synced; int64_t keys; } files[900], *failing;
static size_t count;
static volatile struct {
    /* For the test: calls so far, whether the fault was met, how many keys ":w:<n>" were written to
     * an increment before a sync of it, whether written bytes were lost, and calls that hang now. */
    int64_t calls, is_met, synced_keys, lost_pages, hanging;
    /* From the test: every write fails with ENOSPC; writes hang; syncs hang; lookups hang. */
    int64_t is_full, hangs_writes, hangs_syncs, hangs_lookups;
} *notes;
static long fault_at, fault_errno;
static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER;

__attribute__((constructor)) static void begin(void) {
    fault_at = atol(getenv("FAULT_AT"));
    fault_errno = atol(getenv("FAULT_ERRNO"));
    int fd = open(getenv("FAULT_NOTES"), O_RDWR);
    notes = mmap(NULL, sizeof *notes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    srandom(fault_at);
}

static void die(void) {
    kill(getpid(), SIGKILL);
    for (;;) pause();
}

static void hang_while(volatile int64_t *is_on) {
    if (!*is_on) return;
    __sync_fetch_and_add(&notes->hanging, 1);
    while (*is_on) usleep(1000);
    __sync_fetch_and_sub(&notes->hanging, 1);
}

static void lose_power(void) {
    struct stat now;
    notes->lost_pages = 1;
    for (struct file *file = files; file < files + count; file++)
        if (fstat(file->fd, &now) == 0 && now.st_size > file->synced)
            syscall(SYS_ftruncate, file->fd, file->synced + random() % (now.st_size - file->synced + 1));
    die();
}

static struct file *file_of(int fd, const struct stat *now) {
    for (struct file *file = files; file < files + count; file++)
        if (file->inode == now->st_ino) return file;
    if (count == sizeof files / sizeof *files) abort();
    files[count] = (struct file){now->st_ino, dup(fd), now->st_size, 0};
    return &files[count++];
}

static void note_keys(struct file *file, const char *bytes, size_t length) {
    const char *end = bytes + length;
    if (length == 0 || *bytes != '#') return;
    while ((bytes = memmem(bytes, end - bytes, ":w:", 3))) file->keys = atol(bytes += 3) + 1;
}

/* `fd` is the file that the call is about, or -1 for one about names. */
static long call(int fd, long number, long a, long b, long c, long d) {
    struct stat now = {0};
    int is_file = fd > 2 && fstat(fd, &now) == 0 && (S_ISREG(now.st_mode) || S_ISDIR(now.st_mode));
    /* Neither the log nor how threads wake each other is the disk's work. */
    if (fd >= 0 && !is_file) return syscall(number, a, b, c, d);
    int writes = number == SYS_write || number == SYS_pwrite64;
    int syncs = number == SYS_fsync || number == SYS_fdatasync;
    if (writes) hang_while(&notes->hangs_writes);
    if (syncs) hang_while(&notes->hangs_syncs);
    pthread_mutex_lock(&turn);
    /* Another thread may have appended meanwhile. */
    if (is_file) fstat(fd, &now);
    struct file *file = S_ISREG(now.st_mode) ? file_of(fd, &now) : NULL;
    long result = -1;
    if (writes && notes->is_full) {
        errno = ENOSPC;
    } else if (writes && file && file == failing) {
        failing = NULL;
        errno = fault_errno;
    } else if (++notes->calls == fault_at) {
        notes->is_met = 1;
        if (fault_errno < 0) die();
        if (fault_errno == 0 && writes) syscall(number, a, b, random() % (c + 1), d);
        if (fault_errno == 0) lose_power();
        /* A write may get some of its bytes out: it tells how many, and the next one fails. */
        if (writes && file && c > 1 && random() % 2) {
            result = syscall(number, a, b, 1 + random() % (c - 1), d);
            failing = file;
        }
        /* A sync that fails loses the dirty pages. */
        if (syncs && file && now.st_size > file->synced) {
            notes->lost_pages = 1;
            syscall(SYS_ftruncate, fd, file->synced);
            syscall(SYS_ftruncate, fd, now.st_size);
        }
        errno = fault_errno;
    } else if ((result = syscall(number, a, b, c, d)) >= 0 && file) {
        if (writes) note_keys(file, (const char *)b, result);
        if (syncs) {
            file->synced = now.st_size;
            if (file->keys > notes->synced_keys) notes->synced_keys = file->keys;
        }
    }
    pthread_mutex_unlock(&turn);
    return result;
}

ssize_t write(int fd, const void *from, size_t n) { return call(fd, SYS_write, fd, (long)from, n, 0); }
ssize_t pwrite64(int fd, const void *from, size_t n, off64_t at) {
    return call(fd, SYS_pwrite64, fd, (long)from, n, at);
}
int fsync(int fd) { return call(fd, SYS_fsync, fd, 0, 0, 0); }
int fdatasync(int fd) { return call(fd, SYS_fdatasync, fd, 0, 0, 0); }
int ftruncate64(int fd, off64_t n) { return call(fd, SYS_ftruncate, fd, n, 0, 0); }
int rename(const char *from, const char *to) {
    return call(-1, SYS_renameat, AT_FDCWD, (long)from, AT_FDCWD, (long)to);
}
int unlink(const char *path) { return call(-1, SYS_unlinkat, AT_FDCWD, (long)path, 0, 0); }

/* Not the disk, but the other call that can hang. Every name is the loopback address. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    hang_while(&notes->hangs_lookups);
    typeof(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    return real("127.0.0.1", service, hints, found);
}
