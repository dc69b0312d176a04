/**
 * The names by which sites and tools recognize the endpoints and the data of workflows.
 *
 * @module
 */

/** The key in an endpoint's metadata that holds the stored name of the workflow which the endpoint belongs to. */
export const WORKFLOW = "muon_workflow";

/** The key in the metadata of a workflow's endpoint that holds its operation, such as `start`. */
export const WORKFLOW_OPERATION = "muon_operation";

/**
 * The metadata key that lets the response of an exposed `ask` have the run's view. Sites remove it from requests, and add it
 * if their caller may also call `status`. The client of `workflows` always sends it.
 */
export const MAY_READ_VIEW = "muon-may-read-view";

/** The bucket of all workflows. */
export const WORKFLOW_BUCKET = "muon.flow";
