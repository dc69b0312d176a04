/** The store `mysql` in MySQL, which Debian lacks, and its slow tests in MariaDB. */
import { testMysql } from "../../../../tests/support/mysql.ts";

testMysql("mariadb", "slow");
testMysql("mysql", "quick");
testMysql("mysql", "slow");
