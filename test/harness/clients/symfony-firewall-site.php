<?php

// A Symfony application whose pages below /in are behind a firewall. /in/log-in?name=NAME logs a user in.
// A test copies this file into a project that has vendor/autoload.php, config/packages and SessionUser.php.

declare(strict_types=1);

namespace App;

use Kask\KaskSessionHandler;
use Symfony\Bundle\FrameworkBundle\FrameworkBundle;
use Symfony\Bundle\FrameworkBundle\Kernel\MicroKernelTrait;
use Symfony\Bundle\SecurityBundle\SecurityBundle;
use Symfony\Component\DependencyInjection\Loader\Configurator\ContainerConfigurator;
use Symfony\Component\HttpFoundation\JsonResponse;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpKernel\Kernel;
use Symfony\Component\Routing\Loader\Configurator\RoutingConfigurator;

require 'Symfony/Bundle/FrameworkBundle/autoload.php';
require 'Symfony/Bundle/SecurityBundle/autoload.php';
require 'Symfony/Component/Yaml/autoload.php';
require __DIR__ . '/vendor/autoload.php';
require __DIR__ . '/SessionUser.php';

final class FirewallSite extends Kernel
{
    use MicroKernelTrait;

    public function registerBundles(): iterable
    {
        return [new FrameworkBundle(), new SecurityBundle()];
    }

    public function page(Request $request, string $action): JsonResponse
    {
        [$handler, $session] = [$this->container->get('handler'), $request->getSession()];
        $user = $this->container->get('tokens')->getToken()?->getUserIdentifier();
        return new JsonResponse([match ($action) {
            'buy' => $session->set('cart', $session->get('cart', 0) + 1),
            'list' => array_map(fn ($listed) => $listed->hasId($session->getId()), $handler->sessionsOf($user)),
            'log-out-others' => $handler->destroySessionsOf($user, except: $session->getId()),
            default => $user,
        }]);
    }

    protected function configureContainer(ContainerConfigurator $container): void
    {
        $session = ['handler_id' => null, 'storage_factory_id' => 'session.storage.factory.native'];
        $container->extension('framework', ['secret' => 'a secret', 'session' => $session]);
        $login = ['check_path' => '/in/log-in', 'post_only' => false];
        $login += ['username_parameter' => 'name', 'password_parameter' => 'name'];
        $user = fn ($name) => ['password' => $name, 'roles' => ['ROLE_USER']];
        $users = ['Ada' => $user('Ada'), 'Bob' => $user('Bob')];
        $container->extension('security', [
            'enable_authenticator_manager' => true,
            'password_hashers' => ['Symfony\Component\Security\Core\User\InMemoryUser' => 'plaintext'],
            'providers' => ['all' => ['memory' => ['users' => $users]]],
            'firewalls' => [
                'main' => ['pattern' => '^/in/', 'form_login' => $login, 'switch_user' => ['role' => 'ROLE_USER']],
            ],
        ]);
        // A new project registers all classes of App as services.
        $container->services()->set(SessionUser::class);
        $container->services()->alias('handler', KaskSessionHandler::class)->public();
        $container->services()->alias('tokens', 'security.token_storage')->public();
        $container->import('config/packages/*.yaml');
    }

    protected function configureRoutes(RoutingConfigurator $routes): void
    {
        $routes->add('page', '/{area}/{action}')->controller('kernel::page');
    }
}

(new FirewallSite('prod', false))->handle(Request::createFromGlobals())->send();
