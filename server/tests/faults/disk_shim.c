/* Delays or blocks fsync and fdatasync of a member's files. Loaded into the server with LD_PRELOAD.
 *
 * A file under $DISK_FAULT_DIR/NAME/ belongs to the component "wal" if it is under member/wal, and to "backend"
 * otherwise. While the control file $DISK_FAULT_DIR/NAME.COMPONENT exists, a sync takes as many milliseconds as that
 * file says. Each delayed sync first appends its path to NAME.COMPONENT.delayed.
 *
 * The real sync is skipped, so that the host's disk has no influence on which member is slow.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { POLL_MICROSECONDS = 2000 };

static long long now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static long long delay_ms(const char *control)
{
    char text[32] = {0};
    int descriptor = open(control, O_RDONLY | O_CLOEXEC);
    if (descriptor < 0)
        return 0;
    ssize_t length = read(descriptor, text, sizeof text - 1);
    close(descriptor);
    return length > 0 ? atoll(text) : 0;
}

static void record_delay(const char *control, const char *path)
{
    char journal[PATH_MAX + 16];
    snprintf(journal, sizeof journal, "%s.delayed", control);
    int descriptor = open(journal, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    if (descriptor < 0)
        abort();
    dprintf(descriptor, "%s\n", path);
    close(descriptor);
}

static int sync_file(int descriptor, long system_call)
{
    char link[64], path[PATH_MAX] = {0}, control[PATH_MAX];
    const char *root = getenv("DISK_FAULT_DIR");
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    if (!root || readlink(link, path, sizeof path - 1) < 0)
        return syscall(system_call, descriptor);
    size_t root_length = strlen(root);
    if (strncmp(path, root, root_length) != 0 || path[root_length] != '/')
        return syscall(system_call, descriptor);

    const char *inside = strchrnul(path + root_length + 1, '/');
    const char *component = strstr(inside, "/member/wal") == inside ? "wal" : "backend";
    snprintf(control, sizeof control, "%.*s.%s", (int)(inside - path), path, component);
    if (delay_ms(control) == 0)
        return 0;
    record_delay(control, path);
    /* The control file is read again on every pass, so that removing it releases a blocked sync. */
    for (long long start = now_ms(); now_ms() - start < delay_ms(control);)
        usleep(POLL_MICROSECONDS);
    return 0;
}

int fsync(int descriptor)
{
    return sync_file(descriptor, SYS_fsync);
}

int fdatasync(int descriptor)
{
    return sync_file(descriptor, SYS_fdatasync);
}
