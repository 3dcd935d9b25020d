// Moves the wall clock of a process ahead by WRONG_CLOCK seconds. If that is the path of a symbolic link, the target of the link is the
// number, and can change while the process runs.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static int offset(void) {
	const char *value = getenv("WRONG_CLOCK");
	char target[16] = {0};
	return atoi(value[0] == '/' && readlink(value, target, sizeof target - 1) > 0 ? target : value);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
	static int (*real)(clockid_t, struct timespec *);
	if (!real)
		real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
	int result = real(clock, now);
	if (clock == CLOCK_REALTIME)
		now->tv_sec += offset();
	return result;
}
