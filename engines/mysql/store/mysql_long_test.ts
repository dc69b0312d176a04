/** The store `mysql` in MySQL, which Debian lacks, and its slow tests in MariaDB. */
import { testMysql } from "../test_support/store_suite.ts";

testMysql("mariadb", "slow");
testMysql("mysql", "quick");
testMysql("mysql", "slow");
