//! Logins to HTTP: certificates, wrong passwords, and the super users of an observer.

use super::*;

fn user(client: &Client, login: &str) -> Client {
    client.with(&format!(
        "Authorization: Basic {}",
        BASE64_STANDARD.encode(login)
    ))
}

#[test]
fn certificate_is_a_login_only_if_the_file_says_so() {
    let stores = [("key", "server"), ("trust", "ca")].map(|(kind, name)| {
        let file = root().join(format!("fixtures/tls/{name}.pem"));
        format!(
            "ssl.{kind}store.type=PEM\nssl.{kind}store.location={}",
            file.display()
        )
    });
    for (setting, denial, status) in [
        (
            "kraftd.http.certificate.login=true",
            "User:carl needs the permission",
            200,
        ),
        (
            "listener.name.http.ssl.client.auth=requested",
            "Log in",
            401,
        ),
    ] {
        let (stranger, line) = Client::new("https://");
        let more = "kraftd.http.anonymous=health\nssl.principal.mapping.rules=RULE:^.+$/carl/";
        let kraftd = Kraftd::start(&[
            &line,
            AUTHORIZER,
            SUPER_USERS,
            &stores.join("\n"),
            more,
            setting,
        ]);
        stranger.await_text("/readyz", READY);
        stranger.get("/metrics").assert(401, "Log in");
        let mut carl = stranger.clone();
        carl.identity = Some("client.pem");
        carl.get("/metrics").assert(401, denial);
        kraftd.allow("User:carl", 8, (4, "kafka-cluster"));
        carl.await_reply("/metrics", |it| it.status == status);
        user(&carl, "admin:wrong")
            .get("/metrics")
            .assert(401, "Log in");
    }
}

#[test]
fn observer_admits_super_users_and_pauses_only_the_guessed_one() {
    let users =
        ["ann", "bob"].map(|it| format!("--add-scram=SCRAM-SHA-256=[name={it},password=a]"));
    let kraftd = Kraftd::start_as(&[&users[0], &users[1]], &[]);
    let (dir, (client, line)) = (tempfile::tempdir().unwrap(), Client::new(""));
    let keys = [
        &line,
        "kraftd.http.anonymous=health",
        "super.users=User:ann; User:bob",
    ];
    let observer = serve(
        program::kraftd(&["observe", "--dir", "data", "--source", kraftd.node.root()])
            .args(keys.map(|it| format!("--override={it}")))
            .current_dir(&dir),
    );
    observer.output.await_line("HTTP listens");
    client.await_text("/readyz", READY);
    user(&client, "ann:a").await_text("/metrics", "kraftd_info");
    user(&client, "ann:b").await_text("/metrics", "Too many wrong passwords");
    user(&client, "ann:a").get("/").assert(429, "wait a minute");
    user(&client, "bob:a").get("/metrics").assert(200, "");
}
