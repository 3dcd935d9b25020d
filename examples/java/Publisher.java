// Publishes messages with QoS 1, and fails unless the broker accepts each one. Needs Java 17 and Paho's mqttv5 client.
//
// Usage: java -cp PAHO_JAR Publisher.java TOPIC MESSAGE...     docs/guide/applications.md lists the environment variables
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.List;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;
import org.eclipse.paho.mqttv5.client.MqttAsyncClient;
import org.eclipse.paho.mqttv5.client.MqttConnectionOptions;
import org.eclipse.paho.mqttv5.client.persist.MemoryPersistence;

public class Publisher {
    private static final long TIMEOUT_MS = 30_000;

    public static void main(String[] args) {
        try {
            publish(args[0], List.of(args).subList(1, args.length));
        } catch (Exception error) {
            // Paho's threads would keep the program alive after an uncaught exception.
            System.err.println(error);
            System.exit(1);
        }
    }

    private static void publish(String topic, List<String> messages) throws Exception {
        var env = System.getenv();
        var options = new MqttConnectionOptions();
        options.setSocketFactory(trusting(env.get("MQTT_CA")));
        options.setUserName(env.get("MQTT_USERNAME"));
        options.setPassword(env.get("MQTT_PASSWORD").getBytes(UTF_8));

        var address = "ssl://" + env.get("MQTT_HOST") + ":" + env.getOrDefault("MQTT_PORT", "8883");
        var client = new MqttAsyncClient(address, "", new MemoryPersistence());
        client.connect(options).waitForCompletion(TIMEOUT_MS);
        for (var message : messages) {
            var token = client.publish(topic, message.getBytes(UTF_8), 1, false);
            token.waitForCompletion(TIMEOUT_MS);
            // Paho throws no exception for a refusal. Only the reason code of the PUBACK shows it.
            for (int reason : token.getReasonCodes()) {
                if (reason >= 0x80) {
                    throw new IllegalStateException("publish refused: 0x%X".formatted(reason));
                }
            }
            System.out.println("sent " + message);
        }
        client.disconnect().waitForCompletion(TIMEOUT_MS);
        client.close();
    }

    /** Returns sockets that trust only the CA in a PEM file. Paho checks the host name. */
    private static SSLSocketFactory trusting(String caFile) throws Exception {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        try (var pem = new FileInputStream(caFile)) {
            store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(pem));
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context.getSocketFactory();
    }
}
