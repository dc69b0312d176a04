// test: once
import { testPrintedMysql } from "../../../tests/support/printed_sql.ts";

testPrintedMysql("mysql");
