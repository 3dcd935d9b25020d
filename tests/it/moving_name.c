// Gives the name back-end.test the address that is the target of the symbolic link MOVING_NAME. It can change while the process runs.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
	typeof(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
	char address[16] = {0};
	if (!name || strcmp(name, "back-end.test") != 0)
		return real(name, service, hints, found);
	if (readlink(getenv("MOVING_NAME"), address, sizeof address - 1) <= 0)
		return EAI_NONAME;
	return real(address, service, hints, found);
}
