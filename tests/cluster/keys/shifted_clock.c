// For LD_PRELOAD: shifts the wall clock by the days that the symbolic link $CLOCK_SHIFT names, while that exists.
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) {
        int former = errno;
        char days[16] = {0};
        if (readlink(getenv("CLOCK_SHIFT"), days, sizeof days - 1) > 0) time->tv_sec += atol(days) * 86400;
        errno = former;
    }
    return result;
}
