import { grantText } from "../../../security/auth/grant-text.ts";
import { usePolledUntilRefused } from "../node.ts";
import { Listing, Name, Table, Terminal } from "../parts.tsx";
import type { ResponseOf } from "../response-types.ts";
import { Schemas } from "./schemas.tsx";

type Issuer = ResponseOf<"GET /v1/issuers">["issuers"][number];

const LISTS_MS = 4_000;

/** The screen that lists roles, issuers and schemas. Each list needs its own right, so each is requested separately. */
export function RolesAndSchemas() {
  return (
    <div class="lists">
      <h1>Roles, issuers and schemas</h1>
      <Roles />
      <Issuers />
      <Schemas />
    </div>
  );
}

function Roles() {
  return (
    <>
      <h2>Roles</h2>
      <Listing of={usePolledUntilRefused("/v1/roles", LISTS_MS)} what="roles" needs="the right admin">
        {({ roles }) => (
          <Table heads={["role", "rights"]} label="Roles" isStacked>
            {roles.map(({ role, builtIn, grants }) => (
              <tr key={role}>
                <th scope="row" class="record">
                  {role} {builtIn && <span class="quiet aside">built in</span>}
                </th>
                <td data-name="rights">
                  {/* The rights of built-in roles are single words. */}
                  <Lines texts={builtIn ? [grants.map(grantText).join(" ")] : grants.map(grantText)} />
                </td>
              </tr>
            ))}
          </Table>
        )}
      </Listing>
      <Terminal path="/v1/roles" command="role ls" />
    </>
  );
}

function Issuers() {
  return (
    <>
      <h2>Issuers</h2>
      <Listing of={usePolledUntilRefused("/v1/issuers", LISTS_MS)} what="issuers" needs="the right admin">
        {({ issuers }) =>
          issuers.length === 0 ? (
            <p>
              There are no issuers. To let users sign in, add one with <code>starling issuer set</code>.
            </p>
          ) : (
            <Table
              heads={["issuer", "URL", "audiences", "roles of its users", "signing keys"]}
              label="Issuers"
              isStacked
            >
              {issuers.map((issuer) => (
                <IssuerRow key={issuer.issuer} {...issuer} />
              ))}
            </Table>
          )
        }
      </Listing>
      <Terminal path="/v1/issuers" command="issuer ls" />
    </>
  );
}

function IssuerRow({ issuer, url, audiences, roles, rolesClaim, keys }: Issuer) {
  return (
    <tr>
      <th scope="row">{issuer}</th>
      <td data-name="URL">
        <Lines texts={[url]} />
      </td>
      <td data-name="audiences">
        <Lines texts={audiences} />
      </td>
      <td data-name="roles of its users">
        {roles.join(", ")}
        {rolesClaim !== undefined && (
          <div class="quiet wraps">
            if the claim <Name text={rolesClaim} /> names them
          </div>
        )}
      </td>
      <td data-name="signing keys">
        {keys.ids.length}
        {keys.problem !== null && (
          <div class="bad wraps">
            <bdi>{keys.problem}</bdi>
          </div>
        )}
      </td>
    </tr>
  );
}

function Lines({ texts }: { texts: readonly string[] }) {
  if (texts.length === 0) return <em class="quiet">none</em>;
  return (
    <ul class="lines value">
      {texts.map((text) => (
        <li key={text}>
          <Name text={text} />
        </li>
      ))}
    </ul>
  );
}
