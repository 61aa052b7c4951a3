// Package testplan decides which tests a run contains.
//
// The table in .ci/tests.txt gives each test its tier and its measured time. [Discover] finds the
// tests that the source has, and [Table.Merge] compares the two. [Table.Plan] then selects what CI
// runs for one tree: the fixed tiers, the tests of changed files, one mode, and as much of the rest
// as fits the budget. The command testrun executes the result.
package testplan
