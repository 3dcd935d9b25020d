// Kills the process before the write to its store or its Raft log that has the number in DIE_AT_WRITE, counted from 1.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

static atomic_int writes;

static void *before(const char *name, int fd) {
	char link[32], path[4096] = "";
	const char *last = getenv("DIE_AT_WRITE");
	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	int is_data = readlink(link, path, sizeof path - 1) > 0 && (strstr(path, "/data/store/") || strstr(path, "/data/replica/"));
	if (last && is_data && ++writes == atoi(last))
		kill(getpid(), SIGKILL);
	return dlsym(RTLD_NEXT, name);
}

ssize_t write(int fd, const void *bytes, size_t count) {
	return ((ssize_t (*)(int, const void *, size_t))before("write", fd))(fd, bytes, count);
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
	return ((ssize_t (*)(int, const struct iovec *, int))before("writev", fd))(fd, parts, count);
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t at) {
	return ((ssize_t (*)(int, const void *, size_t, off64_t))before("pwrite64", fd))(fd, bytes, count, at);
}
