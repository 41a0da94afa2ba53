<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the jars with which the recorder in src/tls writes certificates and stores. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>kraftd.compat</groupId>
  <artifactId>bouncycastle</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.bouncycastle</groupId>
      <artifactId>bcpkix-jdk18on</artifactId>
      <version>1.80</version>
    </dependency>
  </dependencies>
</project>
