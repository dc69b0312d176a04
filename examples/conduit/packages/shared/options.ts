/** The options of every process. RealWorld's clients send `authorization: Token …`. */
export const options = { namespace: "conduit", settings: { auth_scheme: "Token" } };
