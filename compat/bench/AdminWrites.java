package kraftd.bench;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.ResourceNotFoundException;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.quota.ClientQuotaFilterComponent;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/** Writes of Kafka's Admin client, each with the read that shows it. */
final class AdminWrites {
    private AdminWrites() {
    }

    /** Returns whether the write is visible to this client. */
    interface Read {
        boolean isVisible(Admin admin) throws Exception;
    }

    /** Changes the topic or the user of this name, and returns once that is acknowledged. */
    interface Write {
        Read run(Admin admin, String name) throws Exception;
    }

    record Kind(String name, Write write) {}

    /** The life of an application's topic, as a tool such as Terraform manages it. */
    static final List<Kind> KINDS = List.of(
        new Kind("topic", AdminWrites::createTopic),
        new Kind("config", (admin, name) -> setRetention(admin, name, 7_000_000)),
        new Kind("partitions", AdminWrites::addPartition),
        new Kind("scram", AdminWrites::createUser),
        new Kind("acl", AdminWrites::createAcl),
        new Kind("quota", AdminWrites::setQuota),
        new Kind("deletion", AdminWrites::deleteTopic));

    /** A read fails if the broker does not know the topic or the user yet. */
    static boolean isVisible(Read read, Admin admin) throws Exception {
        try {
            return read.isVisible(admin);
        } catch (ExecutionException e) {
            if (e.getCause() instanceof UnknownTopicOrPartitionException
                    || e.getCause() instanceof ResourceNotFoundException) {
                return false;
            }
            throw e;
        }
    }

    static Read createTopic(Admin admin, String name) throws Exception {
        admin.createTopics(List.of(new NewTopic(name, 1, (short) 3))).all().get();
        return reader -> reader.listTopics().names().get().contains(name);
    }

    static Read setRetention(Admin admin, String name, long ms) throws Exception {
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, name);
        var entry = new ConfigEntry("retention.ms", Long.toString(ms));
        var change = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(topic, List.of(change))).all().get();
        return reader -> reader.describeConfigs(List.of(topic)).all().get().get(topic)
            .get(entry.name()).value().equals(entry.value());
    }

    private static Read addPartition(Admin admin, String name) throws Exception {
        admin.createPartitions(Map.of(name, NewPartitions.increaseTo(2))).all().get();
        return reader -> reader.describeTopics(List.of(name)).allTopicNames().get().get(name)
            .partitions().size() == 2;
    }

    private static Read createUser(Admin admin, String name) throws Exception {
        var info = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4_096);
        var user = new UserScramCredentialUpsertion(name, info, "password");
        admin.alterUserScramCredentials(List.of(user)).all().get();
        return reader -> reader.describeUserScramCredentials(List.of(name)).description(name).get()
            .credentialInfos().contains(info);
    }

    private static Read createAcl(Admin admin, String name) throws Exception {
        var topic = new ResourcePattern(ResourceType.TOPIC, name, PatternType.LITERAL);
        var entry =
            new AccessControlEntry("User:" + name, "*", AclOperation.READ, AclPermissionType.ALLOW);
        var acl = new AclBinding(topic, entry);
        admin.createAcls(List.of(acl)).all().get();
        return reader -> reader.describeAcls(acl.toFilter()).values().get().contains(acl);
    }

    private static Read setQuota(Admin admin, String name) throws Exception {
        var user = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, name));
        var rate = new ClientQuotaAlteration.Op("producer_byte_rate", 1e6);
        var alteration = new ClientQuotaAlteration(user, List.of(rate));
        admin.alterClientQuotas(List.of(alteration)).all().get();
        var filter = ClientQuotaFilter.containsOnly(
            List.of(ClientQuotaFilterComponent.ofEntity(ClientQuotaEntity.USER, name)));
        return reader -> reader.describeClientQuotas(filter).entities().get().containsKey(user);
    }

    private static Read deleteTopic(Admin admin, String name) throws Exception {
        admin.deleteTopics(List.of(name)).all().get();
        return reader -> !reader.listTopics().names().get().contains(name);
    }
}
