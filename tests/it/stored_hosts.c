// Lets a node of tests/stored/ run on loopback with the names and ports of its archive, and with the clock of wrong_clock.c.
//
// The host sN.emqx.io has the address 127.0.0.N, and its cluster port is CLUSTER_PORT_N. The node listens on OWN_PORT_P instead of the
// port P, or on any free port without that variable. It can resolve no other name, and connect to nothing else.
#include "wrong_clock.c"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/syscall.h>

// Returns the loopback address with the port in this variable, or with port 0.
static struct sockaddr_in loopback(const char *prefix, unsigned number) {
	char name[32];
	snprintf(name, sizeof name, "%s_%u", prefix, number);
	const char *port = getenv(name);
	return (struct sockaddr_in){AF_INET, htons(port ? atoi(port) : 0), {htonl(INADDR_LOOPBACK)}};
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
	typeof(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
	char address[10] = "127.0.0.";
	if (!name || sscanf(name, "s%1[1-9].emqx.io", address + 8) != 1)
		return EAI_NONAME;
	return real(address, service, hints, found);
}

int bind(int socket, const struct sockaddr *address, socklen_t length) {
	if (address->sa_family != AF_INET && address->sa_family != AF_INET6)
		return syscall(SYS_bind, socket, address, length);
	struct sockaddr_in own = loopback("OWN_PORT", ntohs(((const struct sockaddr_in *)address)->sin_port));
	return syscall(SYS_bind, socket, &own, sizeof own);
}

int connect(int socket, const struct sockaddr *address, socklen_t length) {
	if (address->sa_family == AF_UNIX)
		return syscall(SYS_connect, socket, address, length);
	const struct sockaddr_in *asked = (const struct sockaddr_in *)address;
	if (address->sa_family != AF_INET || ntohs(asked->sin_port) != 4370) {
		errno = ECONNREFUSED;
		return -1;
	}
	struct sockaddr_in peer = loopback("CLUSTER_PORT", ntohl(asked->sin_addr.s_addr) & 0xff);
	return syscall(SYS_connect, socket, &peer, sizeof peer);
}
