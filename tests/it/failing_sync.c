/* Preloaded into a node: files cannot be brought to the disk while the file named by FAILING_SYNC exists. A sync hangs
 * while the one named by HANGING_SYNC exists. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

static int fails(void) {
	const char *sign = getenv("FAILING_SYNC"), *hang = getenv("HANGING_SYNC");
	while (hang && access(hang, F_OK) == 0) usleep(10000);
	if (sign && access(sign, F_OK) == 0) {
		errno = EIO;
		return 1;
	}
	return 0;
}

int fsync(int fd) {
	int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
	return fails() ? -1 : real(fd);
}

int fdatasync(int fd) {
	int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
	return fails() ? -1 : real(fd);
}
