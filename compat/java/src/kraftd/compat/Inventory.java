package kraftd.compat;

import java.util.List;
import java.util.function.Consumer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/** Jobs that add and list the users, ACLs and settings of a cluster. */
final class Inventory {
    private final Admin admin;
    private final Consumer<String> print;

    Inventory(Admin admin, Consumer<String> print) {
        this.admin = admin;
        this.print = print;
    }

    void run(String job, List<String> args) throws Exception {
        switch (job) {
            case "add-reader" -> addReader(args.get(1), args.get(2));
            case "rights" -> rights();
            default -> settings(args.get(1));
        }
    }

    /** ADDRESS NAME PASSWORD: adds a SCRAM user who may read the topic with the same name. */
    private void addReader(String name, String password) throws Exception {
        var scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096);
        admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(name, scram, password))).all().get();
        admin.createAcls(List.of(new AclBinding(new ResourcePattern(ResourceType.TOPIC, name, PatternType.LITERAL),
            new AccessControlEntry("User:" + name, "*", AclOperation.READ, AclPermissionType.ALLOW)))).all().get();
    }

    /** ADDRESS: prints "topic NAME", "user NAME" and "ACL PRINCIPAL OPERATION RESOURCE" for all of them. */
    private void rights() throws Exception {
        admin.listTopics().names().get().forEach(name -> print.accept("topic " + name));
        admin.describeUserScramCredentials().users().get().forEach(name -> print.accept("user " + name));
        for (AclBinding acl : admin.describeAcls(AclBindingFilter.ANY).values().get()) {
            print.accept("ACL " + acl.entry().principal() + " " + acl.entry().operation() + " " + acl.pattern().name());
        }
    }

    /** ADDRESS ID: prints "KEY=VALUE" for each effective setting of a node. */
    private void settings(String id) throws Exception {
        ConfigResource node = new ConfigResource(ConfigResource.Type.BROKER, id);
        admin.describeConfigs(List.of(node)).all().get().get(node).entries()
            .forEach(entry -> print.accept(entry.name() + "=" + entry.value()));
    }
}
