/**
 * Recognizes the variables that Kubernetes adds to each container for each Service of its namespace. Their names can be
 * those of settings: the Service `orders-db` sets `ORDERS_DB_PORT=tcp://10.0.0.1:5432`.
 *
 * @module
 */

/**
 * The forms of such a name. The capture group stands for the Service. A name can have several forms:
 * `MUON_SERVICE_PORT` belongs to the Service `muon`, or to the Service `muon-service`.
 */
const NAME_FORMS: readonly RegExp[] = [
  /^(\w+)_SERVICE_(?:HOST|PORT(?:_\w+)?)$/,
  /^(\w+)_PORT_\d+_(?:TCP|UDP|SCTP)(?:_PROTO|_PORT|_ADDR)?$/,
];

/** Matches the value that Kubernetes gives to a variable such as `ORDERS_DB_PORT`. */
const PORT_URL = /^(?:tcp|udp|sctp):\/\//;

/** Whether Kubernetes has set a variable. `env` returns the value of any variable. */
export function isSetByKubernetes(name: string, env: (name: string) => unknown): boolean {
  const hasUrl = (variable: string): boolean => PORT_URL.test(String(env(variable)));
  // Judge a name with `_PORT` by its value, because a container's own variable of that name overrides it.
  if (name.endsWith("_PORT") && hasUrl(name) && env(`${name.slice(0, -"_PORT".length)}_SERVICE_HOST`)) {
    return true;
  }
  return NAME_FORMS.some((form) => {
    const service = form.exec(name)?.[1];
    return service !== undefined && Boolean(env(`${service}_SERVICE_HOST`)) &&
      (hasUrl(`${service}_PORT`) || hasUrl(`${service}_PORT_${env(`${service}_SERVICE_PORT`)}_TCP`));
  });
}
