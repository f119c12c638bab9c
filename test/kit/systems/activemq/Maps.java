import org.apache.activemq.ActiveMQConnectionFactory;

/** Sends 20 map messages to the queue "maps" at an OpenWire URL. The eleventh has a character. */
public class Maps {
    public static void main(String[] args) throws Exception {
        try (var connection = new ActiveMQConnectionFactory(args[0]).createConnection()) {
            var session = connection.createSession(false, jakarta.jms.Session.AUTO_ACKNOWLEDGE);
            var producer = session.createProducer(session.createQueue("maps"));
            for (int n = 1; n <= 20; n++) {
                var message = session.createMapMessage();
                message.setInt("n", n);
                if (n == 11) {
                    message.setChar("grade", 'A');
                }
                producer.send(message);
            }
        }
    }
}
