// Kills the process before a call that matches the pattern in DIE_BEFORE, such as `rename */replica/groups.new`. Only calls
// after the first one that names the directory of the groups count.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fnmatch.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static volatile int is_dividing;

static void *before(const char *name, const char *path) {
	char call[4200];
	const char *pattern = getenv("DIE_BEFORE");
	snprintf(call, sizeof call, "%s %s", name, path);
	if (strstr(path, "/replica/groups"))
		is_dividing = 1;
	if (is_dividing && pattern && fnmatch(pattern, call, 0) == 0)
		kill(getpid(), SIGKILL);
	return dlsym(RTLD_NEXT, name);
}

int rename(const char *from, const char *to) { return ((int (*)(const char *, const char *))before("rename", from))(from, to); }
int unlink(const char *path) { return ((int (*)(const char *))before("unlink", path))(path); }
int mkdir(const char *path, mode_t mode) { return ((int (*)(const char *, mode_t))before("mkdir", path))(path, mode); }
