<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the plugins that Strimzi's image adds to Kafka. Nothing is built. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>kraftd.compat</groupId>
  <artifactId>strimzi</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.strimzi</groupId>
      <artifactId>kafka-kubernetes-config-provider</artifactId>
      <version>1.2.2</version>
    </dependency>
    <dependency>
      <groupId>io.strimzi</groupId>
      <artifactId>kafka-oauth-server</artifactId>
      <version>0.18.1</version>
    </dependency>
    <dependency>
      <groupId>io.strimzi</groupId>
      <artifactId>kafka-quotas-plugin</artifactId>
      <version>0.4.0</version>
    </dependency>
  </dependencies>
</project>
