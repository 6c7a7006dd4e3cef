<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>zooid.interop</groupId>
    <artifactId>parent</artifactId>
    <version>1</version>
    <relativePath>../../harness/pom.xml</relativePath>
  </parent>
  <artifactId>solr</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.solr</groupId><artifactId>solr-core</artifactId><version>9.10.1</version></dependency>
    <dependency><groupId>org.apache.solr</groupId><artifactId>solr-test-framework</artifactId><version>9.10.1</version></dependency>
  </dependencies>
</project>
