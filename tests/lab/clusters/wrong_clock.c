/* A preloaded library that shifts the wall clock of a program by the seconds in /clock/offset.
 *
 * All nodes of a lab share one kernel, whose time namespaces do not cover the wall clock.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static long offset(void) {
    char text[16] = {0};
    int file = open("/clock/offset", O_RDONLY | O_CLOEXEC);
    if (file >= 0 && read(file, text, sizeof text - 1) < 0) text[0] = 0;
    if (file >= 0) close(file);
    return atol(text);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, now);
    if (result == 0 && clock == CLOCK_REALTIME) now->tv_sec += offset();
    return result;
}

/* The kernel would have dated the files by the wrong clock too. */
int stat64(const char *path, struct stat64 *status) {
    int result = fstatat64(AT_FDCWD, path, status, 0);
    if (result == 0 && status->st_mtim.tv_sec > time(NULL) - 600) status->st_mtim.tv_sec += offset();
    return result;
}
