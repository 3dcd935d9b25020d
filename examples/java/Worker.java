// Takes jobs from a shared subscription, and acknowledges each one after it is processed. Needs Java 17 and Paho's mqttv5 client.
//
// Usage: java -cp PAHO_JAR Worker.java CLIENT_ID FILTER FILE     docs/guide/applications.md lists the environment variables
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;

import java.io.FileInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;
import org.eclipse.paho.mqttv5.client.IMqttToken;
import org.eclipse.paho.mqttv5.client.MqttAsyncClient;
import org.eclipse.paho.mqttv5.client.MqttCallback;
import org.eclipse.paho.mqttv5.client.MqttConnectionOptions;
import org.eclipse.paho.mqttv5.client.MqttDisconnectResponse;
import org.eclipse.paho.mqttv5.client.persist.MemoryPersistence;
import org.eclipse.paho.mqttv5.common.MqttException;
import org.eclipse.paho.mqttv5.common.MqttMessage;
import org.eclipse.paho.mqttv5.common.packet.MqttProperties;

public record Worker(MqttAsyncClient client, Path output) implements MqttCallback {
    public static void main(String[] args) {
        try {
            start(args[0], args[1], Path.of(args[2]));
        } catch (Exception error) {
            fail(error);
        }
    }

    private static void start(String clientId, String filter, Path output) throws Exception {
        var env = System.getenv();
        var options = new MqttConnectionOptions();
        options.setSocketFactory(trusting(env.get("MQTT_CA")));
        options.setUserName(env.get("MQTT_USERNAME"));
        options.setPassword(env.get("MQTT_PASSWORD").getBytes(UTF_8));
        // A persistent session needs both.
        options.setCleanStart(false);
        options.setSessionExpiryInterval(24 * 60 * 60L);

        var address = "ssl://" + env.get("MQTT_HOST") + ":" + env.getOrDefault("MQTT_PORT", "8883");
        var client = new MqttAsyncClient(address, clientId, new MemoryPersistence());
        // Otherwise Paho acknowledges a message even if messageArrived throws an exception.
        client.setManualAcks(true);
        // Queued jobs arrive right after the CONNACK, so the callback must be set first.
        client.setCallback(new Worker(client, output));
        client.connect(options).waitForCompletion();

        var token = client.subscribe("$share/workers/" + filter, 1);
        token.waitForCompletion();
        int reason = token.getReasonCodes()[0];
        if (reason >= 0x80) {
            fail("subscription refused: 0x%X".formatted(reason));
        }
        System.out.println("subscribed");
    }

    /** Stands for your work. A job can arrive twice. */
    private void process(String job) throws IOException {
        System.out.println("processing " + job);
        Files.writeString(output, job + "\n", CREATE, APPEND);
    }

    @Override
    public void messageArrived(String topic, MqttMessage message) {
        try {
            process(new String(message.getPayload(), UTF_8));
            client.messageArrivedComplete(message.getId(), message.getQos());
        } catch (Exception error) {
            fail(error);
        }
    }

    @Override public void disconnected(MqttDisconnectResponse response) { fail("connection lost: " + response); }
    @Override public void mqttErrorOccurred(MqttException error) { fail(error); }
    @Override public void connectComplete(boolean reconnect, String address) {}
    @Override public void deliveryComplete(IMqttToken token) {}
    @Override public void authPacketArrived(int reason, MqttProperties properties) {}

    private static void fail(Object reason) {
        System.err.println(reason);
        System.exit(1);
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
