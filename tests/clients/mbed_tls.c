// A device with Mbed TLS: mbed_tls HOST PORT CAFILE [SUITE]. It verifies the node as that host, and prints the suite after a CONNACK.
#include <mbedtls/ctr_drbg.h>
#include <mbedtls/entropy.h>
#include <mbedtls/error.h>
#include <mbedtls/net_sockets.h>
#include <mbedtls/ssl.h>
#include <stdio.h>
#include <stdlib.h>

static void must(const char *step, int result) {
	char text[200];
	if (result >= 0) return;
	mbedtls_strerror(result, text, sizeof text);
	fprintf(stderr, "%s: %s\n", step, text);
	exit(1);
}

int main(int argc, char **argv) {
	static const unsigned char connect[] = "\x10\x0d\0\4MQTT\4\2\0\0\0\1d";
	static mbedtls_entropy_context entropy;
	static mbedtls_ctr_drbg_context random;
	static mbedtls_x509_crt authority;
	static mbedtls_net_context socket;
	static mbedtls_ssl_config config;
	static mbedtls_ssl_context session;
	int suites[] = {argc > 4 ? mbedtls_ssl_get_ciphersuite_id(argv[4]) : 0, 0};
	unsigned char answer[4] = {0};

	mbedtls_entropy_init(&entropy);
	mbedtls_ctr_drbg_init(&random);
	must("seed", mbedtls_ctr_drbg_seed(&random, mbedtls_entropy_func, &entropy, NULL, 0));
	must("CA", mbedtls_x509_crt_parse_file(&authority, argv[3]));
	must("defaults", mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT));
	mbedtls_ssl_conf_authmode(&config, MBEDTLS_SSL_VERIFY_REQUIRED);
	mbedtls_ssl_conf_ca_chain(&config, &authority, NULL);
	mbedtls_ssl_conf_rng(&config, mbedtls_ctr_drbg_random, &random);
	if (argc > 4) mbedtls_ssl_conf_ciphersuites(&config, suites);
	must("setup", mbedtls_ssl_setup(&session, &config));
	must("host", mbedtls_ssl_set_hostname(&session, argv[1]));

	must("connect", mbedtls_net_connect(&socket, argv[1], argv[2], MBEDTLS_NET_PROTO_TCP));
	mbedtls_ssl_set_bio(&session, &socket, mbedtls_net_send, mbedtls_net_recv, NULL);
	must("handshake", mbedtls_ssl_handshake(&session));
	must("write", mbedtls_ssl_write(&session, connect, sizeof connect - 1));
	must("read", mbedtls_ssl_read(&session, answer, sizeof answer));
	puts(mbedtls_ssl_get_ciphersuite(&session));
	return answer[0] != 0x20;
}
