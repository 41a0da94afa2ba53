package kraftd.compat;

import java.nio.file.Path;

/** Records all traffic of a broker and of a voter with controllers, from start to stop. */
public final class TrafficRecorder {
    private TrafficRecorder() {}

    /**
     * Arguments: jars (a folder named as the release), logging configurations, target, scenarios.
     */
    public static void main(String[] args) throws Exception {
        Path jars = Path.of(args[0]);
        Path conf = Path.of(args[1]);
        Path target = Path.of(args[2]);
        String release = jars.getFileName().toString();
        for (String life : args[3].split(",")) {
            Recording recording = new Recording();
            try (Servers servers = new Servers(jars, conf)) {
                switch (life) {
                    case "broker" -> new BrokerLife(servers, recording).live();
                    case "voter" -> new VoterLife(servers, recording).live();
                    case "quorum" -> new QuorumLife(servers, recording).live();
                    default -> throw new IllegalArgumentException("no such scenario: " + life);
                }
            }
            recording.write(target.resolve(life + ".tsv"), "Kafka " + release + ": a " + life + "'s life");
        }
    }
}
